package sge

import (
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// jobInfo is the output of qstat -xml in either of its schemas. They differ only in namespace and in
// fields that are not used here.
type jobInfo struct {
	XMLName xml.Name
	Active  []jobList `xml:"queue_info>job_list"`
	Hosts   []struct {
		Jobs []jobList `xml:"job_list"`
	} `xml:"queue_info>Queue-List"`
	Waiting []jobList `xml:"job_info>job_list"`
}

type jobList struct {
	Number string `xml:"JB_job_number"`
	Name   string `xml:"JB_name"`
	State  string `xml:"state"` // the XML element with the state letters, not the attribute of the same name
	Tasks  string `xml:"tasks"`
}

func states(out string) (*batch.Listing, error) {
	if i := strings.Index(out, "<?xml"); i > 0 {
		out = out[i:] // skip text that a site's wrapper script printed before the XML
	}

	var info jobInfo
	if err := xml.Unmarshal([]byte(xmlText(out)), &info); err != nil {
		return nil, fmt.Errorf("qstat -xml: %w", err)
	}
	if info.XMLName.Local != "job_info" {
		return nil, fmt.Errorf("qstat -xml printed the unexpected root element %q", info.XMLName.Local)
	}

	all := append(info.Active, info.Waiting...)
	for _, h := range info.Hosts {
		all = append(all, h.Jobs...)
	}

	var l batch.Listing
	seen := make(map[string]bool) // a parallel job has an entry for each of its slots
	for _, job := range all {
		id := strings.TrimSpace(job.Number)
		if m := idForm.FindStringSubmatch(id); m == nil || m[2] != "" {
			return nil, fmt.Errorf("qstat -xml printed the invalid job number %.40q", id)
		}

		st, err := state(strings.TrimSpace(job.State))
		if err != nil {
			return nil, err
		}

		if tasks := strings.TrimSpace(job.Tasks); tasks != "" {
			if one := id + "." + tasks; !seen[one] {
				seen[one] = true
				if err := addTasks(&l, id, tasks, job.Name, st); err != nil {
					return nil, err
				}
			}
			continue
		}

		st.ID = gat.JobID(id)
		l.AddNamed(st, job.Name)
	}

	return &l, nil
}

// xmlText removes characters that are illegal in XML. Job names can contain anything.
func xmlText(s string) string {
	return strings.Map(func(r rune) rune {
		control := r < ' ' && r != '\n' && r != '\t'
		if control || r == '\uFFFE' || r == '\uFFFF' {
			return -1
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}

// addTasks adds the task ranges in a list such as 3-8:1 or 1,5,7-9:2 to l.
func addTasks(l *batch.Listing, id, tasks, name string, st gat.JobStatus) error {
	for part := range strings.SplitSeq(tasks, ",") {
		span, step, _ := strings.Cut(strings.TrimSpace(part), ":")
		first, last, is := strings.Cut(span, "-")
		if !is {
			last = first
		}
		r := batch.Range{Prefix: id + ".", Step: 1, Status: st, Name: name}
		var ok1, ok2 bool
		r.First, ok1 = batch.Number(first)
		r.Last, ok2 = batch.Number(last)
		if n, ok := batch.Number(step); ok {
			r.Step = n
		}
		if !ok1 || !ok2 {
			return fmt.Errorf("qstat -xml printed the invalid task list %.80q", tasks)
		}
		l.Ranges = append(l.Ranges, r)
	}
	return nil
}

var stateForm = lazyregexp.New(`^[a-zA-Z]{1,8}$`)

// listJobs is the command that lists the user's jobs.
const listJobs = `qstat -s a -g t -xml -u "$(id -un)"`

// stateTable classifies a job's state letters: d deletion, E error, h hold, r running, R restarted, s S T
// suspended, t transferring, q queued, w waiting, z zombie.
var stateTable = batch.NewStateTable(
	batch.StateRule{Pattern: `E`, Phase: batch.Held},
	batch.StateRule{Pattern: `[sST]`, Phase: batch.Suspended},
	batch.StateRule{Pattern: `[rt]|^[^qw]*R[^qw]*$`, Phase: batch.Running},
	batch.StateRule{Pattern: `h`, Phase: batch.Held},
	batch.StateRule{Pattern: `[dqwz]`, Phase: batch.Queued},
)

// state parses a job's state letters.
func state(letters string) (gat.JobStatus, error) {
	st := gat.JobStatus{Exit: -1}
	if !stateForm.MatchString(letters) {
		return st, fmt.Errorf("qstat -xml printed the invalid state %.40q", letters)
	}

	switch stateTable.Phase(letters) {
	case batch.Queued:
		st.State = gat.Queued
	case batch.Held:
		st.State = gat.Held
		st.Reason = letters
	case batch.Running:
		st.State = gat.Running
	case batch.Suspended:
		st.State = gat.Running
		st.Suspended = true
		st.Reason = letters + ": suspended"
	default:
		return batch.UnknownState(letters), nil
	}

	if strings.Contains(letters, "d") {
		st.Reason = letters + ": being deleted"
	}
	return st, nil
}

// maxLookups is the maximum number of jobs in one lookup. For each job, qacct reads the whole accounting
// file.
const maxLookups = 50

// account returns shell code that prints why jobs are in an error state and how they ended.
func account(ids []gat.JobID) string {
	var b strings.Builder
	seen := make(map[string]bool)
	for _, id := range ids {
		m := idForm.FindStringSubmatch(string(id))
		if m == nil || seen[m[1]] || len(seen) == maxLookups {
			continue
		}
		seen[m[1]] = true
		fmt.Fprintf(&b, "echo '== job %[1]s'\nqstat -j %[1]s 2>/dev/null | grep -E '^(job_number|job-array tasks|error reason)'\nqacct -j %[1]s 2>/dev/null\n", m[1])
	}
	return b.String() + ":\n"
}

var reasonLine = lazyregexp.New(`^error reason\s+([0-9]+):\s*(.*)$`)

// accounts parses the output of the code that account returns.
func accounts(out string) (*batch.Listing, error) {
	var l batch.Listing
	job := ""
	array := false
	record := make(map[string]string)
	found := make(map[gat.JobID][]accountRecord)

	flush := func() {
		if e, ok := ended(record); ok {
			found[e.ID] = append(found[e.ID], e)
		}
		clear(record)
	}

	for line := range strings.Lines(out) {
		line = strings.TrimRight(line, " \r\n")
		if name, ok := strings.CutPrefix(line, "== job "); ok {
			flush()
			job = name
			array = false
			continue
		}
		if strings.HasPrefix(line, "=====") {
			flush()
			continue
		}
		if strings.HasPrefix(line, "job-array tasks") {
			array = true
			continue
		}

		if m := reasonLine.FindStringSubmatch(line); m != nil {
			id := job
			if array {
				id += "." + m[1]
			}
			if idForm.MatchString(id) {
				l.Add(gat.JobStatus{ID: gat.JobID(id), State: gat.Held, Exit: -1, Reason: "Eqw: " + m[2]})
			}
			continue
		}

		if name, value, ok := strings.Cut(line, " "); ok && record[name] == "" {
			record[name] = strings.TrimSpace(value)
		}
	}
	flush()

	for id, ends := range found {
		// A job that is now in an error state has an accounting record for each failed attempt. Those
		// records must not replace its Held state.
		if st, ok := finalStatus(ends); ok && l.Jobs[id].State != gat.Held {
			l.Add(st)
		}
	}

	return &l, nil
}

// ended parses one qacct record.
func ended(r map[string]string) (e accountRecord, ok bool) {
	e.JobStatus, ok = recordStatus(r)
	e.parallel = r["granted_pe"] != "" && r["granted_pe"] != "NONE"
	for name, at := range map[string]*time.Time{"qsub_time": &e.submitted, "start_time": &e.started, "end_time": &e.finished} {
		*at, _ = time.Parse(time.ANSIC, r[name])
	}
	return e, ok
}

func recordStatus(r map[string]string) (gat.JobStatus, bool) {
	id := r["jobnumber"]
	if t := r["taskid"]; t != "" && t != "undefined" {
		id += "." + t
	}
	code, _, _ := strings.Cut(r["exit_status"], " ")
	exit, ok := batch.Number(code)
	if !ok || !idForm.MatchString(id) {
		return gat.JobStatus{}, false
	}

	st := gat.JobStatus{ID: gat.JobID(id), State: gat.Done, Exit: exit}
	failed, _, _ := strings.Cut(r["failed"], " ")
	if failed != "0" && failed != "" {
		st.State = gat.Failed
		st.Reason = "failed " + r["failed"]
		if exit == 0 {
			st.Exit = -1
		}
	} else if exit != 0 {
		st.State = gat.Failed
	}
	return st, true
}

func worse(a, b gat.JobStatus) bool {
	return a.State > b.State || (a.State == b.State && a.Exit > b.Exit)
}

var errIncomplete = errors.New("the description of the queues is incomplete")
