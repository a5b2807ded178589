package slurm

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
)

// The hints for a job that its partition forbids.
const (
	hintGroup   = "choose another queue with --set queue=NAME; zorilla sites check lists those that you may use"
	hintAccount = "choose another account with --set account=NAME, or another queue with --set queue=NAME"
	hintQOS     = "choose another QOS with --set native=--qos=NAME, or another queue with --set queue=NAME"
)

// access holds the rules that decide which partitions admit the user's jobs. They follow Slurm's partition_mgr.c.
// A rule that cannot be evaluated admits the job, because only Slurm can tell.
type access struct {
	partitions map[string]map[string]string
	groups     []string
	lineage    map[string][]string // for each account whose place is known, itself and all accounts above it

	// hierarchical means that a list of accounts also covers those below them, as it does since Slurm 23.02.
	hierarchical bool
	// ignoresAccounts means that the lists of accounts have no effect. Since 23.02 they need enforced associations.
	ignoresAccounts bool
}

// parseAccess parses the sections of access.sh.
func parseAccess(s map[string][]string) access {
	hierarchical := !before(parseVersion(s["version"]), 23, 2)
	enforced, isKnown := parseConfig(s["config"])["AccountingStorageEnforce"]
	a := access{
		partitions:      settingsByPartition(s["limits"]),
		groups:          strings.Fields(strings.Join(s["groups"], " ")),
		lineage:         make(map[string][]string),
		hierarchical:    hierarchical,
		ignoresAccounts: hierarchical && isKnown && !strings.Contains(enforced, "associations"),
	}
	for _, line := range s["lineage"] {
		path := strings.Split(strings.ToLower(line), "/")
		a.lineage[path[len(path)-1]] = path
	}
	return a
}

// A refusal is the reason why a partition forbids a job, with a hint. The zero value means that the partition admits the job.
type refusal struct{ why, hint string }

// check returns the partition's refusal of a job that may have any of the given accounts and QOS. An empty list means
// that they are unknown.
func (a access) check(partition string, accounts, qualities []string) refusal {
	p := a.partitions[partition]
	groups := parseRule(p["AllowGroups"], "")
	ofAccounts := parseRule(strings.ToLower(p["AllowAccounts"]), strings.ToLower(p["DenyAccounts"]))
	ofQOS := parseRule(strings.ToLower(p["AllowQos"]), strings.ToLower(p["DenyQos"]))

	admitsAccount := func(account string) bool { return a.admitsAccount(ofAccounts, strings.ToLower(account)) }
	admitsQOS := func(name string) bool { return ofQOS.admits(strings.ToLower(name)) }
	switch {
	case !groups.admits(a.groups...):
		return refusal{groups.describe("groups"), hintGroup}
	case len(accounts) > 0 && !slices.ContainsFunc(accounts, admitsAccount):
		return refusal{ofAccounts.describe("accounts"), hintAccount}
	case len(qualities) > 0 && !slices.ContainsFunc(qualities, admitsQOS):
		return refusal{ofQOS.describe("QOS"), hintQOS}
	}
	return refusal{}
}

func (a access) admitsAccount(r rule, account string) bool {
	lineage, isKnown := a.lineage[account]
	mayBeBelowAllowed := r.allows && a.hierarchical
	switch {
	case a.ignoresAccounts:
		return true
	case !isKnown:
		return mayBeBelowAllowed || r.admits(account)
	case r.allows || a.hierarchical:
		return r.admits(lineage...)
	}
	return r.admits(account)
}

// A rule is a list of the only names that a partition allows, or of those that it denies.
type rule struct {
	names  []string
	allows bool
}

// parseRule parses a pair of settings such as AllowQos and DenyQos. Slurm ignores the second if the first is set.
func parseRule(allowed, denied string) rule {
	if allowed != "" && !strings.EqualFold(allowed, "ALL") {
		return rule{names: strings.Split(allowed, ","), allows: true}
	}
	return rule{names: splitList(denied)}
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// admits reports whether the rule admits a job that has all these names.
func (r rule) admits(names ...string) bool {
	isListed := slices.ContainsFunc(names, func(name string) bool { return slices.Contains(r.names, name) })
	return isListed == r.allows
}

func (r rule) describe(kind string) string {
	list := kind + " " + strings.Join(r.names, ",")
	if r.allows {
		return "only for the " + list
	}
	return "not for the " + list
}

// markForbidden marks the partitions that admit none of this user's jobs as unusable.
func markForbidden(f *batch.Facts, s map[string][]string) {
	a := parseAccess(s)
	var qualities []string // unless Slurm enforces them, a job may have any QOS
	if strings.Contains(parseConfig(s["config"])["AccountingStorageEnforce"], "qos") {
		qualities = splitList(strings.Join(s["qualities"], ","))
	}

	for i := range f.Info.Queues {
		q := &f.Info.Queues[i]
		r := a.check(q.Name, f.Info.Accounts, qualities)
		if q.Usable && r.why != "" {
			q.Usable = false
			q.Why = r.why
		}
	}
}
