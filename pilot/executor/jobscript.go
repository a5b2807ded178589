package executor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	corejob "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// scriptsDir returns the directory for the commands that zorilla provides inside workers. It has a
// subdirectory for each slot that runs a job script.
func (e *Executor) scriptsDir() string { return e.Dir.Own("scripts") }

// installJobScript gives a job script the commands and variables of its scheduler. The slot's next
// job script, or the executor's Close, removes the files.
func installJobScript(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	if w.program.Script == nil {
		return nil, nil
	}

	x := l.x
	dir := filepath.Join(x.scriptsDir(), strconv.Itoa(l.spec.Slot))
	if err := disk.Remove(dir); err != nil {
		return nil, err
	}
	program, err := l.pilotFile()
	if err != nil {
		return nil, err
	}

	job := l.describeJobScript(*w)
	starter, variable, err := job.Install(dir, program)
	if err != nil {
		return nil, err
	}

	l.expose(dir, readWrite)
	l.spec.Argv = slices.Insert(l.spec.Argv, 0, starter)
	l.spec.Env = append(l.spec.Env, variable)
	w.script = job

	if l.kind == kindWorker { // a sweep checks for refused commands and requeue requests after each task instead
		l.onExit(func(o *outcome) {
			o.Warnings = append(o.Warnings, job.Refusals()...)
			if job.Requeued() && o.Exit.Reason == wire.ExitProgram {
				// Report the exit as if the pilot had stopped the worker, so that the next attempt gets
				// this attempt's files.
				o.Exit = wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonScriptRequeued}}
				o.Requeued = true
			}
			o.Exit = checkSubmissions(job, o.Exit)
		})
	}
	return nil, nil
}

// checkSubmissions turns a successful exit into a failure if the script has tried to submit a job, which its scheduler
// would have run. The script may be nil.
func checkSubmissions(script *batchjob.Allocation, exit wire.Exit) wire.Exit {
	if !script.TriedToSubmit() || !exit.OK() {
		return exit
	}
	return wire.Exit{Reason: wire.ExitProgram, Code: corejob.ExitSites, Why: wire.ErrorReason("tried to submit a job, which has not run")}
}

func (l *launch) describeJobScript(w workerSettings) *batchjob.Allocation {
	p := w.program
	x := l.x
	start := l.attempt.start
	root := w.dir.Path()
	job := &batchjob.Allocation{
		Script:    *p.Script,
		ID:        start.Key.Job,
		Site:      x.Site,
		Queue:     x.Queue,
		Account:   x.Account,
		Root:      root,
		SubmitDir: l.startDir(w),
		Temp:      w.tempDir,
		Memory:    p.Memory,
		GPUs:      len(w.gpus),
		Assigned:  l.assignedGPUs(w),
		Walltime:  max(0, p.Walltime-start.From.Used),
		Resumed:   !start.From.Root.IsZero(),
		Shielded:  x.Shielded,
	}

	job.Path = strings.ReplaceAll(job.Path, wire.DirMark, root)
	if s := job.Submitted; s != nil {
		job.SubmitDir = s.From
		job.WorkDir = filepath.Join(s.Root, p.Dir)
	}
	if job.Exclusive {
		job.Cores = max(job.Cores, int(x.Offer.Cores))
	}
	return job
}

// pilotFile returns the path of a copy of the pilot's binary, and exposes that file to the worker.
func (e *enclosure) pilotFile() (string, error) {
	if e.system.pilot != "" {
		return e.system.pilot, nil
	}
	program, err := e.staticPilot()
	if err == nil {
		e.expose(program, readOnly)
	}
	return program, err
}

// staticPilot returns the path of a copy of the pilot's binary. It is an error if the job's image cannot run it.
func (e *enclosure) staticPilot() (string, error) {
	program, err := e.x.programFile()
	if err != nil {
		return "", err
	}
	if file, err := native.Read(program); e.plan.Root.IsImage() && err == nil && file.Loader != "" {
		return "", unfit(hint.Errorf(errors.New("the pilot is linked dynamically, so it cannot run inside the image"),
			"build zorilla with CGO_ENABLED=0, or name a static pilot with --pilot"))
	}
	return program, nil
}

// copyProgram returns the path of a file with the pilot's binary, which exists until the executor
// closes. The original file may have been removed, and a process in a new user namespace cannot
// follow the pilot's link in /proc.
func (e *Executor) copyProgram() (string, error) {
	if err := os.MkdirAll(e.scriptsDir(), 0o700); err != nil {
		return "", err
	}

	path := filepath.Join(e.scriptsDir(), "zorilla-pilot")
	original, err := filepath.EvalSymlinks(e.Program)
	if err == nil && os.Link(original, path) == nil {
		return path, nil
	}

	from, err := os.Open(e.Program)
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700)
	if err != nil {
		return "", err
	}
	_, err = to.ReadFrom(from)
	return path, errors.Join(err, to.Close())
}
