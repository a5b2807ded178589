// Package provenance records in the output directory what made the results of a run; see [record.Provenance].
//
// The record exists before the run starts, and is completed in the background. The digests and the patch come from the
// snapshot of the inputs, so they describe the files that were sent, even if the user has edited those since.
package provenance

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A Config describes a run whose launcher has just begun.
type Config struct {
	Job     *workload.Job
	Run     string
	Began   time.Time
	Command []string // this launcher's command line, without secrets
	Version string
	Local   bool // some worker may run on this machine

	State string // the state directory; empty means the default
	Out   *record.Out
	Open  git.Opener
	Emit  func(record.EventData)
}

// A Recorder writes the record of one run. It is safe for concurrent use. The methods of a nil Recorder do nothing.
type Recorder struct {
	cfg     Config
	root    string   // the project's directory, or else the command's
	prefix  string   // of the names of the files that this launcher writes
	same    bool     // the run has the files of an earlier launcher
	lists   [][]byte // the contents of the lists and sheets that name the tasks
	working sync.WaitGroup
	warned  sync.Once
	asking  context.Context // for git

	hurried chan struct{} // closed by hurry
	hurry   func()        // ends the wait for the first worker

	mu      sync.Mutex
	all     record.Provenance
	sources *record.Sources // the part of all that this launcher fills in
}

// Begin writes the record of a run, or adds a take-over to it. When ctx ends, the recorder stops waiting for git.
func Begin(ctx context.Context, cfg Config) *Recorder {
	job := cfg.Job
	dir, _ := filepath.Abs(job.Dir) // the job was resolved in this directory
	r := &Recorder{cfg: cfg, asking: ctx, root: project.Real(dir), same: job.Same && !job.Resume}
	r.lists = slices.Collect(maps.Values(job.Lists))
	r.hurried = make(chan struct{})
	r.hurry = sync.OnceFunc(func() { close(r.hurried) })
	if job.Project != nil {
		r.root = job.Project.Root
	}

	r.all = record.Provenance{V: stored.Provenance, Run: cfg.Run, Name: job.RunName, Started: cfg.Began.UTC(), Version: cfg.Version, Dir: dir, Command: cfg.Command}
	r.all.Labels = job.Labels()
	r.sources = &r.all.Sources
	for _, layer := range job.Packages {
		if !layer.IsFallback() {
			r.all.PackageSources = append(r.all.PackageSources, layer.From)
		}
	}

	switch {
	case job.Resume:
		r.takeOver()
	case job.EarlierRun != "":
		r.report(r.rerun())
	}
	r.update(func() {})

	if !job.Resume && !r.same {
		r.working.Go(func() {
			state := r.head()
			r.update(func() {
				if r.sources.Inputs == nil {
					r.sources.Git = state
				}
			})
		})
	}
	return r
}

// takeOver continues the record of the killed launcher.
func (r *Recorder) takeOver() {
	if earlier, err := record.ReadProvenance(r.cfg.Out.Root, r.cfg.Run); err == nil {
		r.all = earlier
	} else {
		r.all.Command, r.all.Reruns = commandsOf(r.cfg.State, r.cfg.Run)
	}

	r.all.TakeOvers = append(r.all.TakeOvers, record.TakeOver{Started: r.cfg.Began.UTC(), Command: r.cfg.Command})
	r.sources = &r.all.TakeOvers[len(r.all.TakeOvers)-1].Sources
	r.prefix = fmt.Sprintf("take-over-%d-", len(r.all.TakeOvers))
}

// rerun copies the parts of the earlier run's record that also apply to this run.
func (r *Recorder) rerun() error {
	out := r.cfg.Out
	run := r.cfg.Job.EarlierRun
	earlier, err := record.ReadProvenance(out.Root, run)
	if err != nil { // the earlier run never started
		earlier.Command, earlier.Reruns = commandsOf(r.cfg.State, run)
	}
	r.all.EarlierRun = run
	r.all.Reruns = append(earlier.Reruns, r.cfg.Command)
	r.all.Command = earlier.Command

	if !r.same {
		return nil
	}

	r.all.Sources = earlier.Sources
	if earlier.Inputs == nil {
		return nil
	}
	for _, name := range slices.DeleteFunc([]string{earlier.Git.Patch, earlier.Inputs.Digests}, func(name string) bool { return name == "" }) {
		data, err := record.ReadIn(out.Root, record.RecordPath(run, name), math.MaxInt64)
		if err == nil {
			err = out.WriteRecord(r.cfg.Run, name, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commandsOf returns the command lines of a run and of the runs that it continues, as the state directory has them.
func commandsOf(stateDir, run string) (first []string, reruns [][]string) {
	state, err := record.OpenState(stateDir)
	for seen := make(map[string]bool); err == nil && !seen[run]; {
		seen[run] = true
		h, err := state.History(run, func(e record.Event) {
			if started, ok := e.Data.(record.RunStarted); ok && started.Sweep != nil && !started.Resumed {
				run = cmp.Or(started.Sweep.EarlierRun, run)
			}
		})
		if err != nil {
			break
		}
		if first != nil {
			reruns = slices.Insert(reruns, 0, first)
		}
		first = h.Header.Command
	}
	return first, reruns
}

// Reading many inputs would slow the start of a worker on this machine. It therefore waits for that start.
const (
	manyFiles = 200
	manyBytes = 4 << 20
	maxDelay  = time.Second
)

// Inputs records the files that every worker gets, in the background. The caller must call [Recorder.Wait] before it
// closes their snapshot.
func (r *Recorder) Inputs(built *staging.Built) {
	if r == nil || r.same {
		return
	}
	job := r.cfg.Job
	stdin := job.Request.Spec.Stdin
	covers := job.Project.Coverage()
	remote := remoteInputs(job)
	nested := job.Project.NestedWorkTrees()

	r.working.Go(func() {
		isLarge := built.Len() > manyFiles || built.Size() > manyBytes
		if isLarge && r.cfg.Local {
			select {
			case <-r.hurried:
			case <-timing.After(r.asking, maxDelay):
			}
		}

		files, err := listFiles(built, stdin == "-")
		if err != nil {
			r.report(err)
			return
		}

		list, inputs := digests(files, r.root)
		inputs.Digests = r.prefix + record.DigestsName
		inputs.Other = append(remote, inputs.Other...)
		r.report(r.cfg.Out.WriteRecord(r.cfg.Run, inputs.Digests, list))

		state, patch := r.changes(r.asking, files, nested, covers)
		if len(patch) > 0 {
			state.Patch = r.prefix + record.PatchName
			r.report(r.cfg.Out.WriteRecord(r.cfg.Run, state.Patch, patch))
		}
		r.update(func() { *r.sources = record.Sources{Git: state, Inputs: &inputs} })
	})
}

// AddInput records an input that was not among the files. Call it after [Recorder.Wait].
func (r *Recorder) AddInput(in record.OtherInput) {
	if r == nil || r.sources.Inputs == nil {
		return
	}
	r.update(func() {
		all := r.sources.Inputs
		all.Files++
		all.Bytes += in.Bytes
		all.Other = append(all.Other, in)
	})
}

// Observe records the packages or the image that an event reports, and notes the start of a worker.
func (r *Recorder) Observe(event record.EventData) {
	if r == nil {
		return
	}
	switch e := event.(type) {
	case record.PackagesInstalled:
		r.update(func() { r.all.Packages = record.AddPackages(r.all.Packages, e) })
	case record.WorkerChanged:
		if e.State == record.WorkerRunning {
			r.hurry()
		}
	case record.ImageFound:
		r.update(func() { r.all.Image = &e })
	}
}

// Wait waits until the record is complete.
func (r *Recorder) Wait() {
	if r != nil {
		r.hurry()
		r.working.Wait()
	}
}

// Commit returns the commit of the run's project, or "". Call it after [Recorder.Wait].
func (r *Recorder) Commit() string {
	if r == nil {
		return ""
	}
	return r.all.Git.Commit
}

// update changes the record, and writes it.
func (r *Recorder) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	r.report(write(r.cfg.Out, r.all))
}

func write(out *record.Out, p record.Provenance) error {
	data, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return out.WriteRecord(p.Run, record.ProvenanceName, append(data, '\n'))
}

// report warns of the first error. The run continues, because its results do not depend on the record.
func (r *Recorder) report(err error) {
	if err == nil || r.cfg.Out.Removed() {
		return
	}
	r.warned.Do(func() {
		r.cfg.Emit(record.ErrorWarning("", fmt.Errorf("cannot record what made the results: %w", err)))
	})
}
