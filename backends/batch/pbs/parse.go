package pbs

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// states parses the output of list.sh.
func states(out string) (*batch.Listing, error) {
	s := sections(out)
	if s["ids"] == nil || s["end"] == nil {
		return nil, fmt.Errorf("the job listing is truncated")
	}
	l, listed, err := jobs(s["jobs"])
	if err != nil {
		return nil, err
	}

	gone := strings.Join(s["gone"], "\n")
	for _, id := range s["ids"] {
		m := idForm.FindStringSubmatch(strings.TrimSpace(id))
		if m == nil || listed[m[1]] || id == "" {
			continue // skip jobs that qstat listed, and lines that are not job IDs, which a site's wrapper script may print
		}
		if !strings.Contains(gone, m[1]) {
			return nil, fmt.Errorf("qstat did not report job %s", id)
		}
	}
	return l, nil
}

var unknown = lazyregexp.New(`(?i)unknown job id (\S+)`)

// accounts parses the output of qstat for jobs that are no longer listed.
func accounts(out string) (*batch.Listing, error) {
	s := sections("== jobs\n" + out)
	l, _, err := jobs(s["jobs"])
	if err != nil {
		return nil, err
	}
	for _, m := range unknown.FindAllStringSubmatch(strings.Join(s["gone"], "\n"), -1) {
		l.Gone = append(l.Gone, gat.JobID(m[1]))
	}
	return l, nil
}

// sections is like batch.Sections but preserves leading white space, which marks folded lines.
func sections(out string) map[string][]string {
	all := make(map[string][]string)
	name := ""
	for line := range strings.Lines(out) {
		line = strings.TrimRight(line, "\r\n")
		if n, ok := strings.CutPrefix(line, "== "); ok {
			name = n
			if all[name] == nil {
				all[name] = []string{}
			}
			continue
		}
		all[name] = append(all[name], line)
	}
	return all
}

var attribute = lazyregexp.New(`^    ([A-Za-z_.]+) = (.*)$`)

// jobs parses the output of qstat -f: a line "Job Id: ID", attributes indented by four spaces, and
// continuation lines that start with a tab. It also returns the set of job numbers, including those of
// arrays whose tasks are not listed.
func jobs(lines []string) (*batch.Listing, map[string]bool, error) {
	var l batch.Listing
	seen := make(map[string]bool)
	id := ""
	attrs := make(map[string]string)
	last := ""

	flush := func() error {
		if id == "" || strings.Contains(id, "[]") {
			return nil // an array's parent does not show its tasks' states
		}
		if attrs["job_state"] == "" {
			return fmt.Errorf("qstat printed no state for job %s", id)
		}
		st := state(attrs)
		st.ID = gat.JobID(id)
		l.AddNamed(st, attrs["Job_Name"])
		return nil
	}

	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "Job Id: "); ok {
			if err := flush(); err != nil {
				return nil, nil, err
			}
			id = strings.TrimSpace(rest)
			last = ""
			clear(attrs)
			m := idForm.FindStringSubmatch(id)
			if m == nil {
				return nil, nil, fmt.Errorf("qstat printed the invalid job ID %.80q", id)
			}
			seen[m[1]] = true
		} else if m := attribute.FindStringSubmatch(line); m != nil {
			attrs[m[1]] = m[2]
			last = m[1]
		} else if rest, ok := strings.CutPrefix(line, "\t"); ok && last != "" {
			attrs[last] += rest
		}
	}

	return &l, seen, flush()
}

// stateTable classifies a job's state, its Hold_Types and its comment, with a space between them. qstat prints the waiting
// tasks of an array with the state Q and the other attributes of the array, so only Hold_Types shows that they are held.
var stateTable = batch.NewStateTable(
	batch.StateRule{Pattern: `^H |^Q [uosp]+ |^[QWTM] .*(` + neverRuns + `|Queue not started|zero shares for fairshare)`, Phase: batch.Held},
	batch.StateRule{Pattern: `^[QWTM] .*(job limit (has been )?reached|has reached .*running (job )?limit)`, Phase: batch.Limited},
	batch.StateRule{Pattern: `^[FX] |^M .*Job finished at`, Phase: batch.Ended},
	batch.StateRule{Pattern: `^[QWTM] `, Phase: batch.Queued},
	batch.StateRule{Pattern: `^[REB] `, Phase: batch.Running},
	batch.StateRule{Pattern: `^[SU] `, Phase: batch.Suspended},
)

// neverRuns starts the comment of a job that would not fit even if the cluster were empty.
const neverRuns = "Can Never Run"

// state converts a job's attributes to its status.
func state(a map[string]string) gat.JobStatus {
	st := gat.JobStatus{Exit: -1}
	comment := a["comment"]
	switch stateTable.Phase(a["job_state"] + " " + a["Hold_Types"] + " " + comment) {
	case batch.Queued:
		st.State = gat.Queued
		st.Reason = comment
	case batch.Limited:
		st.State = gat.Queued
		st.Reason = comment
		st.AtJobLimit = true
	case batch.Held:
		return held(a)
	case batch.Running:
		st.State = gat.Running
	case batch.Suspended:
		st.State = gat.Running
		st.Suspended = true
		st.Reason = strings.TrimSuffix("suspended: "+comment, ": ")
	case batch.Ended:
		return ended(a)
	default:
		return batch.UnknownState(a["job_state"])
	}
	return st
}

// lackingResource matches the scheduler's comment about a resource that the nodes, the queue or the server lack.
var lackingResource = lazyregexp.New(`Insufficient amount of (?:queue |server )?resource: (\S+)`)

// keysOfResources maps the resources that Zorilla requests to the site's keys.
var keysOfResources = map[string]string{"ncpus": "cores", "mem": "memory", "vmem": "memory", "ngpus": "gpus"}

// held returns the status of a job that will not start without intervention.
func held(a map[string]string) gat.JobStatus {
	comment := a["comment"]
	st := gat.JobStatus{State: gat.Held, Exit: -1, Reason: comment}
	if strings.Trim(a["Hold_Types"], "n") != "" || a["job_state"] == "H" {
		if !strings.Contains(strings.ToLower(comment), "held") { // the comment dates from before the hold
			st.Reason = strings.TrimSuffix("held (Hold_Types = "+a["Hold_Types"]+"); "+comment, "; ")
		}
		return st
	}
	if !strings.Contains(comment, neverRuns) {
		return st
	}

	m := lackingResource.FindStringSubmatch(comment)
	switch {
	case strings.Contains(comment, "Not enough total nodes"):
		st.Key = "pilots"
	case m == nil:
		st.Key = "cores"
	case keysOfResources[m[1]] != "":
		st.Key = keysOfResources[m[1]]
	default:
		st.Hint = "request another resource with --set constraint=VALUE or --set native=FLAG, or choose another queue with --set queue=NAME"
	}
	return st
}

// limits holds the values of Exit_status for jobs that PBS has killed for exceeding a limit.
var limits = map[string]gat.Limit{"-26": gat.MemoryLimit, "-27": gat.MemoryLimit, "-28": gat.TimeLimit, "-29": gat.TimeLimit}

// ended returns the status of a finished job. A job that never started has no Exit_status. For a job that
// PBS killed, Exit_status is negative or 256 plus the signal number.
func ended(a map[string]string) gat.JobStatus {
	st := gat.JobStatus{State: gat.Failed, Exit: -1, Reason: a["comment"]}
	text, has := a["Exit_status"]
	negative := strings.HasPrefix(text, "-")
	code, ok := batch.Number(strings.TrimPrefix(text, "-"))

	// A server that keeps no record of an array's task describes it with the attributes of the array. Their Exit_status
	// belongs to the task that has ended last.
	isOfArray := has && strings.HasPrefix(a["comment"], "Subjob ")
	switch {
	case a["job_state"] == "M": // the job has ended at another server, which does not report how
	case isOfArray && a["comment"] == "Subjob terminated":
		st.State = gat.Cancelled
	case isOfArray:
		st.Reason += ", and PBS has no record of its exit status"
	case !has:
		st.State = gat.Cancelled
	case !ok || negative:
		st.Exceeded = limits[text]
	case code == 0:
		st.State = gat.Done
		st.Exit = 0
		st.Reason = ""
	case code > 256:
		st.Exit = 128 + code - 256
	default:
		st.Exit = code
	}
	return st
}
