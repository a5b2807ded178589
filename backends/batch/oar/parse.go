package oar

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A job is one entry in the output of oarstat -f -J. Depending on the database, numbers may be quoted.
type job struct {
	Name       string
	State      string
	Message    string
	WaitStatus json.Number `json:"exit_code"`
	Start      json.Number `json:"scheduledStart"`  // seconds since 1970
	Start3     json.Number `json:"scheduled_start"` // Start in output format 3 of OAR 2.6
	Events     []event
}

// An event is an entry in a job's history.
type event struct {
	Type        string
	Description string
}

var jobStates = map[string]gat.State{
	"Waiting":          gat.Queued,
	"toAckReservation": gat.Queued,
	"toLaunch":         gat.Queued,
	"Launching":        gat.Queued,
	"Hold":             gat.Held,
	"Running":          gat.Running,
	"Suspended":        gat.Running,
	"Resuming":         gat.Running,
	"Finishing":        gat.Running,
	"Terminated":       gat.Done,
	"toError":          gat.Failed,
	"Error":            gat.Failed,
}

// states parses the output of oarstat -f -J, which is empty if there are no jobs. It ignores lines that a
// site's wrapper prints around the JSON object.
func states(out string) (*batch.Listing, error) {
	var l batch.Listing
	if strings.TrimSpace(out) == "" {
		return &l, nil
	}

	start := strings.Index("\n"+out, "\n{")
	if start < 0 {
		return nil, fmt.Errorf("no JSON object in %.80q", out)
	}
	var jobs map[gat.JobID]job
	if err := json.NewDecoder(strings.NewReader(out[start:])).Decode(&jobs); err != nil {
		return nil, err
	}

	for id, j := range jobs {
		if !idForm.MatchString(string(id)) {
			return nil, fmt.Errorf("invalid job ID %.40q", id)
		}
		st, err := j.status(id)
		if err != nil {
			return nil, err
		}
		l.AddNamed(st, j.Name)
	}
	return &l, nil
}

func (j job) status(id gat.JobID) (gat.JobStatus, error) {
	st := gat.JobStatus{ID: id, State: jobStates[j.State], Suspended: j.State == "Suspended", Exit: -1}
	switch st.State {
	case gat.Unknown:
		if j.State == "" {
			return st, fmt.Errorf("job %s has no state", id)
		}
		st = batch.UnknownState(j.State)
		st.ID = id
	case gat.Queued:
		if seconds, err := cmp.Or(j.Start, j.Start3).Int64(); err == nil && seconds > 0 {
			st.Start = time.Unix(seconds, 0)
		}
	case gat.Held:
		st.Reason = "the job is on hold"
	case gat.Done:
		st.Exit = exitStatus(j.WaitStatus)
		if st.Exit > 0 {
			st.State = gat.Failed
		}
	case gat.Failed:
		st.State, st.Reason = j.failure()
		if j.has("BESTEFFORT_KILL") {
			st.Eviction = gat.Preempted
		}
	}
	return st, nil
}

// exitStatus converts a status of wait(2) to a shell's exit status. It returns -1 if there is none.
func exitStatus(wait json.Number) int {
	n, ok := batch.Number(string(wait))
	switch {
	case !ok:
		return -1
	case n&0x7f != 0:
		return 128 + n&0x7f
	}
	return n >> 8 & 0xff
}

// has reports whether the job has an event of the given type.
func (j job) has(kind string) bool {
	return slices.ContainsFunc(j.Events, func(e event) bool { return e.Type == kind })
}

// failure returns the final state and the reason of a job in OAR's state Error. OAR itself requests the
// deletion of a job that it ends, so only the other events show whether a person cancelled the job.
func (j job) failure() (gat.State, string) {
	switch {
	case j.has("WALLTIME"):
		return gat.Failed, "the job reached its wall time"
	case j.has("BESTEFFORT_KILL"):
		return gat.Failed, "the best-effort job was preempted"
	case j.has("FRAG_JOB_REQUEST"):
		return gat.Cancelled, ""
	case len(j.Events) > 0:
		return gat.Failed, fmt.Sprintf("%.200q", j.Events[0].Type+": "+j.Events[0].Description)
	}
	return gat.Failed, fmt.Sprintf("%.200q", j.Message)
}

var (
	version  = lazyregexp.New(`OAR version ?: ([0-9][0-9A-Za-z.+~-]{0,30})`)
	hostName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)
)

// facts parses the probe's output.
func facts(out string) (*batch.Facts, error) {
	m := version.FindStringSubmatch(out)
	if m == nil {
		return nil, fmt.Errorf("no version in %.80q", out)
	}
	f := &batch.Facts{}
	f.Info.Version = m[1]
	f.Info.Notes = []string{"OAR does not report its queues.", "OAR grants memory with the cores, so a job's memory is not requested."}
	for _, name := range batch.Sections(out)["nodes"] {
		if hostName.MatchString(name) && len(f.Info.Nodes) < batch.MaxNodeNames {
			f.Info.Nodes = append(f.Info.Nodes, name)
		}
	}
	return f, nil
}
