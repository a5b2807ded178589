package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/stamp"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// openSiteInputs returns the inputs of a worker's job that are stored at sites, and starts those that are new or have
// failed. The workers of a job share them. It is called on the agent's loop.
func (e *Executor) openSiteInputs(ctx context.Context, s core.Start) (list []*siteInput) {
	for _, want := range s.Program.SiteInputs {
		all := e.siteInputs[s.Key.Job]
		i := slices.IndexFunc(all, func(in *siteInput) bool { return in.SiteInput == want })
		if i >= 0 && !all[i].failed() {
			list = append(list, all[i])
			continue
		}
		if i >= 0 {
			all[i].drop()
			all = slices.Delete(all, i, i+1)
		}

		in := newSiteInput(ctx, e, want)
		in.swarm = s.Program.Swarm
		if in.Src != "" && !in.isImage() { // an image is needed only if this host has not unpacked it
			in.start()
		}
		list = append(list, in)
		e.siteInputs[s.Key.Job] = append(all, in)
	}
	return list
}

func (e *Executor) dropSiteInputs(job wire.JobID) {
	for _, in := range e.siteInputs[job] {
		e.running.Go(in.drop)
	}
	delete(e.siteInputs, job)
}

// linkSiteInputs waits for the inputs that all workers get from sites, and links to them from the worker's directory.
func linkSiteInputs(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	for _, in := range l.attempt.siteInputs {
		if in.Src == "" || in.isImage() {
			continue
		}
		err := in.link(ctx, w.dir.Root(), w.inputs.addLink)
		if err == nil {
			err = showSiteInput(ctx, w, l, in, in)
		}
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", in, err)
		}
	}
	return nil, nil
}

// linkTaskSiteFiles links to a task's own files at sites from its directory. resetSlot removes the links.
func linkTaskSiteFiles(ctx context.Context, w workerSettings, l *taskLaunch) (func(), error) {
	t := l.attempt
	if !slices.ContainsFunc(t.siteInputs, func(in *siteInput) bool { return in.Src == "" }) {
		return nil, nil
	}
	row, err := t.tasks.table.Task(int(l.task.index))
	if err != nil || len(row.SiteFiles) == 0 {
		return nil, err
	}

	dir, err := os.MkdirTemp(t.tasks.results.dir, "links-") //nolint:forbidigo // the directory is the pilot's
	if err != nil {
		return nil, stagingFailure(err)
	}
	defer disk.Remove(dir) //nolint:errcheck,forbidigo // the directory is the pilot's, and a leftover is removed with the job's results
	links, err := disk.OpenRoot(dir)
	if err != nil {
		return nil, stagingFailure(err)
	}
	defer links.Close()

	var undo undoList
	for _, f := range row.SiteFiles {
		i := slices.IndexFunc(t.siteInputs, func(in *siteInput) bool { return in.Src == "" && in.Site == f.Site })
		if i < 0 {
			return undo.run, stagingFailure(fmt.Errorf("the job has no files at site %s", f.Site))
		}
		source := t.siteInputs[i]
		in := newTaskSiteFile(source, f)
		undo = append(undo, in.drop)

		err := in.link(ctx, links, replaceWithLink)
		if err == nil {
			undo = append(undo, func() { l.checkOwnInputs(in.marker) })
			err = showSiteInput(ctx, w, &l.launch, in, source)
		}
		if errors.Is(err, stamp.ErrEscapes) {
			cause := hint.Add(fmt.Sprintf("%s, because a symbolic link leads out of %s", in, f.Scope.Dir),
				"name the directory that holds the link's target")
			if f.Optional {
				l.warn("the task does not get " + cause)
				continue
			}
			err = refusal("a sandbox cannot get " + cause)
		}
		if reason, ok := errors.AsType[refusal](err); ok {
			return undo.run, reason.failure()
		}
		if err != nil {
			return undo.run, stagingFailure(fmt.Errorf("input %s: %w", in, err))
		}
	}

	if slices.ContainsFunc(row.SiteFiles, func(f sweep.SiteFile) bool { return f.Listed.IsDir }) {
		l.entry.HideSockets()
	}
	if err := w.space.AddTaskInputs(ctx, dir); err != nil {
		return undo.run, stagingFailure(err)
	}
	return undo.run, nil
}

// newTaskSiteFile returns the input for a task's own file, given the job's input that names the hub.
func newTaskSiteFile(source *siteInput, f sweep.SiteFile) *siteInput {
	want := source.SiteInput
	want.Src = f.Src
	want.Path = f.Path
	want.Stamp = f.Listed
	in := newSiteInput(source.ctx, source.x, want)
	in.route = source.route
	in.request = wire.SiteFileWanted{Key: want.Key, Src: f.Src, Proof: f.Proof, Listed: f.Listed, Scope: f.Scope, Nonce: rand.Uint64()}
	return in
}

// showSiteInput lets the processes of l read a finished input, and keeps them from changing it where that is possible.
// Source is the input of the job that it belongs to. The warnings name only that, so that the user sees each once.
func showSiteInput(ctx context.Context, w workerSettings, l *launch, in, source *siteInput) error {
	name := source.String()
	if source.Src == "" {
		name = "the files at site " + source.Site
	}

	switch {
	case !in.isInPlace():
		if in.Site == l.x.Site && l.x.Policy.Denied == 0 {
			host, _ := os.Hostname() // the warning is still useful without the name
			l.warn(hint.Add(fmt.Sprintf("host %s gets a copy of %s, because it does not see the same data at that path", host, name),
				"to avoid the copy, use a file system that all hosts mount"))
		}
		if in.route.detoured.Load() && !wire.IsGuest(l.x.Site) {
			l.warn(hint.Add(fmt.Sprintf("the copy of %s passes through your machine, because site %s cannot reach that site", name, l.x.Site),
				"to avoid that, run only at site "+in.Site))
		}
		if in.outside != "" {
			l.warn(hint.Add(fmt.Sprintf("workers at other sites do not get the symbolic links that point outside %s: %s", in, in.outside),
				"add --input for each target"))
		}
		l.expose(in.file, readOnly)

	case l.entry.Hides(in.file):
		return errors.New("the path holds keys or other jobs' files")
	case l.plan.Root.IsIsolated():
		l.exposeResolved(in.file, in.file, readOnly)
		l.dataMounts |= wire.MountIsolatedData

	case !l.x.WritableData:
		binds := []mountns.Bind{{Path: in.file, Real: in.file, ReadOnly: true}}
		if own := realPath(l.x.Dir.Path); isBelow(own, in.file) {
			binds = append(binds, mountns.Bind{Path: own, Real: own})
		}
		if err := source.protection.check(ctx, w, l, binds); err != nil {
			l.warn(hint.Add(fmt.Sprintf("the program can change %s, because %v", name, err), "to protect the data, remove its write permissions"))
			return nil
		}
		l.entry.Binds = slices.Concat(l.entry.Binds, binds)
		l.dataMounts |= wire.MountData
	}
	return nil
}

// A bindTrial finds out once whether this host can make an input read-only for a worker without a root of its own.
type bindTrial struct {
	mu   sync.Mutex
	done bool
	err  error
}

// check returns the reason why the processes of l cannot start with the binds, or nil.
func (b *bindTrial) check(ctx context.Context, w workerSettings, l *launch, binds []mountns.Bind) error {
	callsApptainer := func(layer wire.Layer) bool { return layer.Needs != nil && len(layer.Needs.Apptainer) > 0 }
	switch {
	case w.program.Once != nil:
		return errors.New("the ranks of an MPI program could not share memory in a mount namespace")
	case needsCUDADriver(w):
		return errors.New("CUDA could not load its driver in a mount namespace")
	case slices.ContainsFunc(w.program.Packages, callsApptainer):
		return errors.New("a setuid Apptainer would not work in a mount namespace")
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.done {
		trial, answered := l.x.probe(ctx)
		defer answered()
		b.err = nil
		if err := enter.CheckBinds(trial, binds...); err != nil {
			l.attempt.log.Info("cannot mount an input read-only", "error", err)
			b.err = errors.New("the host allows no mount namespace")
		}
		b.done = ctx.Err() == nil
	}
	return b.err
}
