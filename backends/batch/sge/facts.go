package sge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// siteFacts holds the facts about a site that are specific to Grid Engine.
type siteFacts struct {
	environments []environment
	resources    []resource
	known        bool // the site was queried; if false, the job is only displayed and placeholder names are used
}

// environment is a parallel environment.
type environment struct {
	name   string
	rule   string // "$pe_slots", "$fill_up", "$round_robin" or a number
	slaves bool   // the job may start processes on its other hosts
	queues []string
}

// resource is a line of qconf -sc.
type resource struct {
	name, kind, relation, requestable, consumable string
}

// siteFactsOf returns the Grid Engine details in f, which may be empty. f is nil if the job is only
// displayed, not submitted.
func siteFactsOf(f *batch.Facts) siteFacts {
	if f == nil {
		return siteFacts{}
	}
	o, _ := f.Extra.(siteFacts)
	o.known = true
	return o
}

// environment returns a parallel environment that places a job's slots as requested, and the number of
// slots. A single-core job on one host needs no environment, unless commands are to be run inside it.
func (f siteFacts) environment(r gat.Resources) (name string, slots int, err error) {
	multi := r.Shape == gat.Multi && r.Nodes > 1
	cores := max(r.Cores, 1)
	nodes := max(r.Nodes, 1)
	if cores == 1 && !multi && !r.Inside {
		return "", 1, nil
	}
	if !f.known { // the job is only displayed, not submitted, so use a placeholder name
		return "PE", cores * nodes, nil
	}

	for _, e := range f.environments {
		if r.Queue != "" && !slices.Contains(e.queues, r.Queue) {
			continue
		}
		if r.Inside && !e.slaves {
			continue
		}

		fixed, isFixed := batch.Number(e.rule)
		fits := fixed > 0 && (fixed == cores || r.Cores == 0)
		oneNode := e.rule == "$pe_slots" || (isFixed && fixed == cores)
		spreads := isFixed && e.slaves
		switch {
		case multi && spreads && fits:
			return e.name, fixed * nodes, nil
		case !multi && oneNode:
			return e.name, cores, nil
		}
	}

	what := fmt.Sprintf("%d cores on one host, which needs the allocation rule $pe_slots", cores)
	if r.Inside {
		what += " and control_slaves TRUE"
	}
	if multi {
		what = fmt.Sprintf("%d slots on each of %d hosts, which needs the allocation rule %d and control_slaves TRUE", cores, nodes, cores)
	}
	return "", 0, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("no parallel environment provides %s", what),
		Hint: "choose a parallel environment with --set native='-pe NAME SLOTS'"}
}

// memory returns the resource through which the site manages memory.
func (f siteFacts) memory() resource {
	best := resource{name: "mem_free", consumable: "NO"}
	rank := -1

	for _, r := range f.resources {
		i := slices.Index([]string{"h_vmem", "h_rss", "virtual_free", "mem_free"}, r.name)
		if i < 0 || r.requestable == "NO" {
			continue
		}
		if r.consumable != "NO" {
			i += 10
		}
		if r.requestable == "FORCED" {
			i += 20
		}
		if r.name == "h_vmem" && r.consumable == "NO" && r.requestable != "FORCED" {
			continue // skip h_vmem here: it would only limit the address space, not reserve memory
		}

		if i > rank {
			best = r
			rank = i
		}
	}
	return best
}

func (f siteFacts) gpus() (resource, error) {
	if !f.known {
		return resource{name: "gpu"}, nil
	}
	for _, name := range []string{"gpu", "gpus", "ngpus", "num_gpus", "nvidia_gpu", "cuda"} {
		if i := slices.IndexFunc(f.resources, func(r resource) bool { return r.name == name && r.requestable != "NO" }); i >= 0 {
			return f.resources[i], nil
		}
	}
	return resource{}, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("cannot identify the site's resource for GPUs"),
		Hint: "find the resource with qconf -sc, and request it with --set native='-l NAME=1'"}
}

func (f siteFacts) exclusive() (string, error) {
	if !f.known {
		return "exclusive", nil
	}
	for _, r := range f.resources {
		if r.relation == "EXCL" && r.requestable != "NO" {
			return r.name, nil
		}
	}
	return "", &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("the site has no resource for whole hosts (relation EXCL)"),
		Hint: "use --set exclusive=false"}
}

var versionForm = lazyregexp.New(`^(?:[A-Za-z(]+ ?)*([0-9]+(?:\.[0-9]+)*[a-z0-9_.-]*)`)

// facts parses the output of probe.sh.
func facts(out string) (*batch.Facts, error) {
	s := batch.Sections(out)
	if other := s["other"]; len(other) > 0 {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpDescribe, Err: fmt.Errorf("the scheduler is PBS, not Grid Engine: qstat printed %.100q", other[0]), Hint: "replace sge+ with pbs+ in the site's URL"}
	}
	if s["load"] == nil || s["queues"] == nil || s["end"] == nil {
		return nil, errIncomplete
	}

	f := &batch.Facts{Largest: make(map[string]batch.Node)}
	memory := batch.ParseNode(s["largest"]).Memory
	for _, line := range s["version"] {
		if m := versionForm.FindStringSubmatch(line); m != nil {
			f.Info.Version = m[1]
		}
	}

	var o siteFacts
	queues := records(s["queues"], "qname")
	for _, line := range s["load"] {
		if q, ok := load(line); ok {
			f.Info.Queues = append(f.Info.Queues, q)
		}
	}

	for _, q := range queues {
		i := slices.IndexFunc(f.Info.Queues, func(x gat.QueueState) bool { return x.Name == q["qname"] })
		if i < 0 {
			f.Info.Queues = append(f.Info.Queues, gat.QueueState{Name: q["qname"], Usable: true})
			i = len(f.Info.Queues) - 1
		}

		limit, _, _ := strings.Cut(q["h_rt"], ",")
		if d, ok := batch.ParseWalltime(limit, time.Second); ok {
			f.Info.Queues[i].MaxWalltime = d
		}

		// Find the largest slot count in a value such as "8,[host1=16],[host2=32]".
		for _, word := range strings.FieldsFunc(q["slots"], func(r rune) bool { return strings.ContainsRune(" ,[]=", r) }) {
			if n, ok := batch.Number(word); ok {
				f.Info.Queues[i].NodeCores = max(f.Info.Queues[i].NodeCores, n)
			}
		}
		f.Largest[q["qname"]] = batch.Node{Cores: f.Info.Queues[i].NodeCores, Memory: memory}
		f.Info.Queues[i].NodeMemory = memory / 10 * 9 // jobs request free memory, and the system uses some
		if lists := q["user_lists"]; lists != "" && !strings.HasPrefix(lists, "NONE") {
			f.Info.Notes = append(f.Info.Notes, fmt.Sprintf("The queue %s is only for the user lists %s.", q["qname"], lists))
		}
	}

	for _, e := range records(s["environments"], "pe_name") {
		pe := environment{name: e["pe_name"], rule: e["allocation_rule"], slaves: strings.EqualFold(e["control_slaves"], "TRUE")}
		for _, q := range queues {
			if slices.Contains(strings.FieldsFunc(q["pe_list"], func(r rune) bool { return strings.ContainsRune(" ,[]=", r) }), pe.name) {
				pe.queues = append(pe.queues, q["qname"])
			}
		}
		if len(pe.queues) > 0 {
			o.environments = append(o.environments, pe)
		}
	}

	for _, line := range s["resources"] {
		if p := strings.Fields(line); len(p) >= 6 && !strings.HasPrefix(p[0], "#") {
			o.resources = append(o.resources, resource{p[0], p[2], p[3], p[4], p[5]})
		}
	}

	config := make(map[string]string)
	for _, line := range s["config"] {
		if p := strings.Fields(line); len(p) == 2 {
			config[p[0]] = p[1]
		}
	}
	f.Info.AccountNeeded = strings.EqualFold(config["enforce_project"], "true")
	f.MaxTasks, _ = batch.Number(config["max_aj_tasks"])
	for i := range f.Info.Queues {
		q := &f.Info.Queues[i]
		q.MaxRunning, _ = batch.Number(config["maxujobs"])
		q.MaxSubmitted, _ = batch.Number(config["max_u_jobs"]) // Grid Engine counts an array as one job, so it may accept more
	}

	f.Info.Nodes = s["nodes"][:min(len(s["nodes"]), batch.MaxNodeNames)]
	f.Extra = o
	return f, nil
}

// records parses qconf's description of several objects. Each line has a name and a value, and a line
// named first starts a new object.
func records(lines []string, first string) []map[string]string {
	var all []map[string]string
	for _, line := range lines {
		name, value, _ := strings.Cut(line, " ")
		if name == first {
			all = append(all, make(map[string]string))
		}
		if len(all) > 0 {
			all[len(all)-1][name] = strings.TrimSpace(value)
		}
	}
	return all
}

// load parses a line of qstat -g c: NAME LOAD USED [RES] AVAIL TOTAL aoACDS cdsuE.
func load(line string) (gat.QueueState, bool) {
	p := strings.Fields(line)
	if len(p) < 7 {
		return gat.QueueState{}, false
	}
	n := len(p)
	free, ok1 := batch.Number(p[n-4])
	total, ok2 := batch.Number(p[n-3])
	bad, ok3 := batch.Number(p[n-1])
	if !ok1 || !ok2 || !ok3 {
		return gat.QueueState{}, false
	}
	q := gat.QueueState{Name: p[0], FreeSlots: free, Slots: total, State: "up", Usable: total > bad}
	if !q.Usable {
		q.State = "down"
		q.Why = fmt.Sprintf("%d of %d slots are disabled, unreachable or in error", bad, total)
	}
	return q, true
}
