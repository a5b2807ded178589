package prun

import (
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that starts, lists and cancels the background processes that run prun, and that sets a job's
// environment variables.
var (
	//go:embed submit.sh
	submitText string
	//go:embed list.sh
	listText string
	//go:embed cancel.sh
	cancelText string
	//go:embed env.sh
	envText string
)

var idForm = lazyregexp.New(`^[A-Za-z0-9]{10}$`)

// Dialect returns the dialect of prun. A job of several nodes is one prun, which
// starts the script on each by itself.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:      "prun",
		Title:     "prun",
		Tool:      "prun",
		Paths:     []string{"/usr/local/prun/bin", "/opt/prun/bin", "/cm/shared/package/prun/bin"},
		Variables: batch.SGEVariables.With(batch.SlurmVariables),
		ID:        func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		Submit:    submit,
		IDs:       ids,
		Env:       func(*batch.Job) string { return envText },
		Status:    func([]gat.JobID) string { return listText },
		States:    states,
		Cancel:    cancel,
		Probe:     "prun -version </dev/null 2>&1 | head -n 1\nexit 0\n",
		Facts:     facts,
		Faults: []batch.Fault{
			{Match: lazyregexp.New(`(?i)quota exceeded|no space left`), Class: gat.Permanent, Hint: "free some space in the home directory, where prun jobs store their scripts"},
		},
		RunsOnEachNode: true,

		PrivateScript: true,

		Support: gat.Support{
			Fields:    []gat.Field{gat.FieldWalltime, gat.FieldQueue, gat.FieldNative},
			Ignored:   []gat.Field{gat.FieldCores, gat.FieldMemory, gat.FieldDisk, gat.FieldExclusive, gat.FieldWarning}, // prun reserves whole nodes
			ViaNative: []gat.Field{gat.FieldGPUs},
		},
	}
}

func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	argv := []string{"/bin/sh", "-c", "gat_name=$1\nshift\n" + submitText, "sh", j.Name, "prun", "-np", fmt.Sprint(r.Nodes), "-1"}
	if r.Walltime > 0 {
		argv = append(argv, "-t", batch.HMS(r.Walltime))
	}
	if r.Queue != "" {
		argv = append(argv, "-q", r.Queue)
	}
	native, err := batch.Native(r.Native)
	return append(argv, native...), err
}

func ids(out string, _ *batch.Job) []gat.JobID {
	var found []gat.JobID
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if idForm.MatchString(line) {
			found = append(found, gat.JobID(line))
		}
	}
	return found
}

func cancel(ids []gat.JobID) []string {
	argv := []string{"/bin/sh", "-c", cancelText, "sh"}
	for _, id := range ids {
		argv = append(argv, string(id))
	}
	return argv
}

// states parses the output of list.sh.
func states(out string) (*batch.Listing, error) {
	var l batch.Listing
	started := false
	ended := false
	for line := range strings.Lines(out) {
		line = strings.TrimRight(line, "\r\n")
		switch line {
		case "== jobs":
			started = true
			continue
		case "== end":
			ended = true
			continue
		}

		f := strings.SplitN(line, " ", 3)
		if !started || ended || len(f) != 3 {
			continue
		}

		st := gat.JobStatus{ID: gat.JobID(f[0]), State: gat.Queued, Exit: -1}
		switch {
		case !idForm.MatchString(f[0]):
			continue // a directory that this dialect did not create
		case f[1] == "running":
			st.State = gat.Running
		case f[1] != "queued":
			return nil, fmt.Errorf("unknown job state %.40q", f[1])
		}
		l.AddNamed(st, f[2])
	}

	if !ended {
		return nil, errors.New("the job listing is truncated")
	}
	return &l, nil
}

// facts parses the probe's output. prun reports only its version.
func facts(out string) (*batch.Facts, error) {
	f := &batch.Facts{}
	if line := strings.TrimSpace(out); line != "" && len(line) < 100 && strings.ContainsAny(line, "0123456789") {
		f.Info.Version = line
	}
	f.Info.Notes = []string{"prun does not report its queues.", "The nodes read the job's script from the home directory, which they must share with this host."}
	return f, nil
}
