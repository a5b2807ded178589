package executor

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// scriptsDir holds a directory for each slot that runs a job script, and what else our own commands in workers need.
func (x *Executor) scriptsDir() string { return x.Dir.Own("scripts") }

// asScript changes what is started, so that a job script finds what it expects of its scheduler.
func (t *attempt) asScript(spec process.Spec) (process.Spec, error) {
	p, root := t.start.Program, t.workDir.Path()
	if p.Script == nil {
		return spec, nil
	}
	job := &batchjob.Job{
		Script:    *p.Script,
		ID:        t.start.Key.Job,
		Site:      t.x.Site,
		Queue:     t.x.Queue,
		Account:   t.x.Account,
		Root:      root,
		SubmitDir: filepath.Join(root, filepath.FromSlash(p.Dir)),
		Temp:      t.temp,
		Memory:    p.Memory,
		GPUs:      len(t.gpus),
		Walltime:  max(0, p.Walltime-t.start.From.Used),
		Resumed:   !t.start.From.Root.IsZero(),
		Shielded:  t.x.Shielded,
	}
	job.Path = strings.ReplaceAll(job.Path, wire.DirMark, root)
	if s := job.Submitted; s != nil {
		job.SubmitDir, job.WorkDir, job.Binds = s.From, filepath.Join(s.Root, p.Dir), t.binds
	}
	if job.Exclusive {
		job.Cores = max(job.Cores, int(t.x.Offer.Cores))
	}
	dir := filepath.Join(t.x.scriptsDir(), strconv.Itoa(spec.Slot))
	if err := disk.Remove(dir); err != nil { // of the worker before
		return spec, err
	}
	// The path by which we start ourselves means another program to another process.
	program := strings.Replace(t.x.Program, "/proc/self/", "/proc/"+strconv.Itoa(os.Getpid())+"/", 1)
	program = t.net.Program(program)
	if t.once != nil || job.Submitted != nil {
		var err error
		if program, err = t.x.programFile(); err != nil {
			return spec, err
		}
	}
	starter, variable, err := job.Install(dir, program)
	spec.Argv, spec.Env = slices.Insert(spec.Argv, 0, starter), append(spec.Env, variable)
	t.script = job
	return spec, err
}

// gpusWanted is how many GPUs the worker gets: with a whole host, all that are free.
func (t *attempt) gpusWanted() int {
	p := t.start.Program
	if p.Script != nil && p.Script.Exclusive {
		return max(int(p.GPUs), t.x.gpus.free())
	}
	return int(p.GPUs)
}

// requeue makes the end of a script that wants to start again one like that of a worker that was
// told to stop: its next attempt has its files.
func (t *attempt) requeue(result *wire.Result) {
	if t.script.Requeued() && result.Exit.Reason == wire.ExitProgram {
		result.Exit = wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonScriptRequeued}}
		result.Requeued = true
	}
}
