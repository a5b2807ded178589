package world

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The files of the user's program. Its arguments are the index of its run, and for a sweep the number of the task.
const (
	programName    = "work"
	resultName     = "result"
	checkpointName = "state"
	inputName      = "input"
	inputText      = "<input>\n"
	variableName   = "JOB_INDEX" // its value is the index of the run
)

// checkpointSteps is the number of equal steps of a program that saves a checkpoint after each.
const checkpointSteps = 10

// A unit is a task of a sweep or a worker of a parallel job.
type unit struct {
	run  *Launch
	name string // the name of its directory in the output directory
}

func (u unit) String() string { return fmt.Sprintf("job%d/%s", u.run.index, u.name) }

// An attempt is one start of the user's program.
type attempt struct {
	unit
	number  int // its index in the world's history
	pilot   *Process
	started time.Time

	ended      time.Time // zero while it runs
	finished   bool      // it has written its result
	failed     bool      // it has failed by itself
	superseded bool      // its program has started again
	synced     bool      // its result has been synced in the output directory
	released   bool      // its result may disappear, or its loss has been reported

}

func (a *attempt) site() *Site { return a.pilot.machine.site }

func (a *attempt) String() string {
	return fmt.Sprintf("%s (attempt %d, under %s)", a.unit, a.number, a.pilot)
}

// A spawner runs the user's program for one pilot.
type spawner struct {
	p     *Process
	stops map[*process.Process]context.CancelFunc // guarded by w.mu
}

// NewSpawner implements system.Processes.
func (p *Process) NewSpawner(*process.Supervisor) (process.Spawner, error) {
	return &spawner{p: p, stops: make(map[*process.Process]context.CancelFunc)}, nil
}

func (*spawner) Ready(int, bool) error  { return nil }
func (*spawner) OverlayfsGuard(int) int { return 0 }
func (*spawner) Close() error           { return nil }

// Family returns an ID that no real process has, so the program seems to have no file open.
func (s *spawner) Family(proc *process.Process) (pids []int) {
	s.p.w.locked(func() {
		if s.stops[proc] != nil {
			pids = []int{math.MaxInt32}
		}
	})
	return pids
}

func (s *spawner) Kill(proc *process.Process, _ time.Duration) {
	s.p.w.locked(func() {
		if stop := s.stops[proc]; stop != nil {
			stop()
		}
	})
}

func (s *spawner) Launch(_ context.Context, proc *process.Process, _, dir string) error {
	w := s.p.w
	spec := proc.Spec()
	u, err := w.unitOf(spec)
	if err != nil {
		return err
	}
	if s.p.machine.diskFull.Load() {
		return disk.ErrFull
	}
	if !w.await(s.p.ctx, func() bool { return s.p.paused == 0 }) || s.p.ctx.Err() != nil {
		return s.p.ctx.Err()
	}

	w.checkInputs(u, slices.Concat(spec.Common, spec.Env), dir)

	stdout := spec.Stdout
	closeOutput := func() {}
	if stdout == nil {
		r, pipe := io.Pipe()
		stdout = pipe
		closeOutput = func() { pipe.Close() }
		proc.Stdout = r
	}
	if spec.Stderr == nil {
		proc.Stderr = io.NopCloser(strings.NewReader(""))
	}

	ctx, stop := context.WithCancel(s.p.ctx)
	w.locked(func() { s.stops[proc] = stop })
	go func() {
		defer stop()
		exit := process.Exit{}
		switch a := s.p.work(ctx, u, dir, stdout); {
		case a.failed:
			exit.Code = 1
		case !a.finished:
			exit = process.Exit{Code: -1, Signal: syscall.SIGTERM, SignalName: "SIGTERM", Killed: true}
		}

		closeOutput()
		w.locked(func() { delete(s.stops, proc) })
		proc.Finish(exit)
	}()
	return nil
}

// checkInputs checks the environment and the working directory with which a program starts.
func (w *World) checkInputs(u unit, env []string, dir string) {
	w.noteProtected(Inputs)
	if !slices.Contains(env, u.run.variable()) {
		w.breach(Inputs, "%s starts without the variable %s", u, u.run.variable())
	}
	if data, err := os.ReadFile(filepath.Join(dir, inputName)); string(data) != inputText {
		w.breach(Inputs, "%s starts with the input %q: %v", u, data, err)
	}
}

// unitOf returns the task or worker that a command belongs to.
func (w *World) unitOf(spec *process.Spec) (u unit, err error) {
	at := slices.IndexFunc(spec.Argv, func(arg string) bool { return filepath.Base(arg) == programName })
	if at < 0 {
		return u, fmt.Errorf("the world cannot run %q", spec.Argv)
	}

	args := spec.Argv[at+1:]
	w.locked(func() { u.run = w.runs[number(args[0])] })
	if len(args) > 1 {
		u.name = tasks.Name(number(args[1]))
		return u, nil
	}

	for _, kv := range slices.Concat(spec.Common, spec.Env) {
		if rank, ok := strings.CutPrefix(kv, "ZORILLA_RANK="); ok {
			u.name = record.WorkerName(number(rank))
		}
	}
	return u, nil
}

func number(text string) int {
	n, err := strconv.Atoi(text)
	check(err)
	return n
}

// work is the user's program. It continues from its checkpoint, if it has one. It returns its ended attempt.
func (p *Process) work(ctx context.Context, u unit, dir string, stdout io.Writer) *attempt {
	w := p.w
	job := u.run.job
	if job.FirstTakes > 0 && u.name == tasks.Name(1) {
		job.Takes = job.FirstTakes
	}

	step := 0
	steps := 1
	if job.Checkpoint {
		state, _ := os.ReadFile(filepath.Join(dir, checkpointName)) // a missing file means step 0
		step = stepsIn(state)[u.String()]
		steps = checkpointSteps
	}

	a := w.noteStart(u, p, step)
	finished := false
	defer func() { w.noteEnd(a, finished) }()

	for step < steps {
		if !w.sleepWhile(ctx, job.Takes/time.Duration(steps), func() bool { return p.programsPaused == 0 }) {
			return a
		}
		step++
		if step == job.FailsAt && w.noteFailure(a) {
			return a
		}
		if job.Checkpoint && step < steps && disk.Replace(filepath.Join(dir, checkpointName), checkpointText(u, step)) != nil {
			return a
		}
	}

	if job.Bulk > 0 && os.WriteFile(filepath.Join(dir, "bulk"), []byte(strings.Repeat("x", job.Bulk)), 0o600) != nil {
		return a
	}
	if ctx.Err() != nil || os.WriteFile(filepath.Join(dir, resultName), resultText(a), 0o600) != nil {
		return a
	}
	fmt.Fprintln(stdout, "finished", u)
	finished = true
	return a
}

// noteFailure lets an attempt fail unless an earlier one of its program has. It reports whether it does.
func (w *World) noteFailure(a *attempt) bool {
	w.locked(func() {
		a.failed = !slices.ContainsFunc(w.history.attempts, func(e *attempt) bool { return e.unit == a.unit && e.failed })
	})
	return a.failed
}
