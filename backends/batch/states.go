package batch

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// A Phase is the meaning of a scheduler's state. Its value is the word that [Growing].Status prints.
type Phase string

// The phases of a job.
const (
	Queued    Phase = "queued"
	Limited   Phase = "limited" // the job is queued because the user already runs as many jobs as the site allows
	Held      Phase = "held"    // the job will not start without intervention
	Running   Phase = "running"
	Suspended Phase = "suspended"
	Ended     Phase = "done"
	Cancelled Phase = "cancelled" // somebody has cancelled the job; a scheduler that does not tell has only Ended
)

// A StateRule gives the phase of the states that match a pattern. The pattern must mean the same to Go and to awk, and
// must contain no slash or quote.
type StateRule struct {
	Pattern string
	Phase   Phase
}

// A StateTable is a scheduler's only list of states. The launcher's parser and the hub's status script both use it, so they
// cannot disagree. It is safe for concurrent use.
type StateTable struct {
	rules    []StateRule
	compiled func() []*regexp.Regexp
}

// NewStateTable returns a table in which the first rule that matches counts.
func NewStateTable(rules ...StateRule) *StateTable {
	compile := func() (list []*regexp.Regexp) {
		for _, r := range rules {
			list = append(list, regexp.MustCompile(r.Pattern))
		}
		return list
	}
	return &StateTable{rules: rules, compiled: sync.OnceValue(compile)}
}

// Phase returns the phase of a state, or "" if no rule matches. See [UnknownState].
func (t *StateTable) Phase(state string) Phase {
	for i, pattern := range t.compiled() {
		if pattern.MatchString(state) {
			return t.rules[i].Phase
		}
	}
	return ""
}

// Script returns the hub's status script. The template has @LIST@ in place of the command that lists the jobs, and @PHASE@
// in place of the awk function phase(state). That function treats an unknown state as running.
func (t *StateTable) Script(template, list string) string {
	var function strings.Builder
	function.WriteString("function phase(state) {\n")
	for _, r := range t.rules {
		fmt.Fprintf(&function, "\tif (state ~ /%s/) return %q\n", r.Pattern, r.Phase)
	}
	fmt.Fprintf(&function, "\treturn %q\n}", Running)
	return strings.NewReplacer("@LIST@", list, "@PHASE@", function.String()).Replace(template)
}
