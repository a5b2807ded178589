package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A run is the state of a job while it is in the session.
type run struct {
	*template
	q   *Queue
	job *queuedJob // the queue's lock guards the job, except for its job numbers and output paths, which never change

	stdout, stderr *output
	site           string // site where the job started; empty if it has not started
	endReason      string // why the worker ended; empty if the script exited by itself
	err            error  // error from writing the job's output on this machine

	excluded []string // the warnings about excluded pilots, in the form in which the job's error repeats them
}

// start submits a job to the session. The caller must hold q.mu.
func (q *Queue) start(j *queuedJob) {
	q.active[j] = true
	j.stop = make(chan struct{})
	j.batch.active++
	q.setState(j, Pending, forResources)
	r := &run{template: j.batch.template, q: q, job: j}
	q.wg.Go(func() {
		r.stdout = r.newOutput(j.Stdout)
		r.stderr = r.newOutput(j.Stderr)
		state, reason, exit := r.conclude(r.execute())
		q.update(func() {
			delete(q.active, j)
			j.batch.active--
			q.end(j, state, reason, exit)
		})
		q.wakeScheduler()
	})
}

// execute runs the job, and returns when its files are in place on this machine.
func (r *run) execute() frontend.Result {
	out, err := makeIncomingDir(r.submitted.Root, &r.job.LoggedJob)
	if err != nil {
		return frontend.Result{Outcome: record.OutcomeUsage, Err: err}
	}
	defer cleanOutputDir(out, max(r.script.Hosts, 1))
	hooks := frontend.Hooks{Events: r.event, Stop: frontend.Stopper{Graceful: r.job.stop}}
	return r.q.Run(r.q.ctx, r.spec(out), hooks)
}

// spec describes the job to the session. Out is its output directory.
func (r *run) spec(out string) workload.FullSpec {
	submitted := r.submitted
	submitted.Number = r.job.Number
	submitted.ArrayNumber = r.job.Array
	batch := &workload.Batch{
		Script:    r.script,
		ReadOnly:  r.q.Inputs,
		UserEnv:   r.q.Spec.Env,
		Environ:   r.environ,
		Undecided: r.undecided,
	}
	script := &batch.Script
	script.Submitted = &submitted
	script.Stdout = r.stdout.pattern()
	script.Join = r.stdout.path != "" && r.stdout.path == r.stderr.path
	script.Stderr = ""
	if !script.Join {
		script.Stderr = r.stderr.pattern()
	}
	if r.task != nil {
		batch.ThinDir = filepath.Dir(filepath.Dir(r.dir))
		batch.ThinPaths = r.task
	}

	spec := r.q.Spec
	spec.Batch = batch
	spec.Dir = r.dir
	spec.Command = append([]string{r.command.App}, r.command.Args...)
	spec.Inputs = []workload.Input{{Src: r.file, Dst: scriptName}}
	spec.Env = r.env
	spec.Umask = r.umask
	spec.Out = out
	spec.Unlisted = true
	spec.CommandLine = []string{"sbatch", r.job.ID(), script.Name}
	if task := r.job.Task; task >= 0 {
		spec.Env = append(slices.Clip(spec.Env), fmt.Sprint("ZORILLA_TASK=", task), fmt.Sprint("SLURM_ARRAY_TASK_ID=", task))
	}
	for _, at := range slices.Compact([]string{r.stdout.atWorker, r.stderr.atWorker}) {
		if at != "" {
			spec.Live = append(slices.Clip(spec.Live), strings.ReplaceAll(glob.Literal(at), "%N", "*"))
		}
	}
	return spec
}

func (r *run) event(e record.Event) {
	switch d := e.Data.(type) {
	case record.WorkerChanged:
		if d.Rank == 0 {
			r.workerChanged(e.Run, d)
		}
	case record.OutputWritten:
		r.write(d)
	case record.Warned:
		r.q.warn(r.job.ID(), format.WithHints(warningText(d), d.Hints))
		if d.Code == record.WarnPilotExcluded {
			r.excluded = append(r.excluded, "site "+d.Site+": "+format.WithHints(d.Text, d.Hints))
		}
	case record.Sandboxed:
		r.q.warn("", fmt.Sprintf("site %s: the sandbox is %s", d.Site, d))
	case record.PackagesFound:
		r.q.warn("", d.String())
	}
}

// warningText returns the text of a warning for the log of a job. The job's script runs in
// worker 0, so that worker is not named.
func warningText(w record.Warned) string {
	switch {
	case w.Worker != nil && *w.Worker == 0:
		return w.Detail
	case w.Site != "":
		return "site " + w.Site + ": " + w.Text
	}
	return w.Text
}

func (r *run) workerChanged(name string, w record.WorkerChanged) {
	if w.State == record.WorkerRunning {
		r.site = w.Site
		for _, o := range []*output{r.stdout, r.stderr} {
			if o.atWorker == "" {
				r.err = cmp.Or(r.err, o.open(r.site, !r.script.Append))
			}
		}
	}

	r.endReason = format.WithHints(w.Reason, w.Hints)
	q := r.q
	j := r.job
	q.update(func() {
		switch w.State {
		case record.WorkerGranted:
			j.run = name
			j.granted = true
			j.exited = false
		case record.WorkerRunning:
			j.Host = hostName(cmp.Or(w.Host, w.Site))
			j.Start = int(time.Now().Unix())
			q.setState(j, Running, noReason)
		case record.WorkerExited:
			j.exited = w.Exit != nil
			q.wakeScheduler()
		case record.WorkerLost:
			j.granted = false
			j.exited = false
			if j.cancelledAfterExit {
				j.stopAs(Cancelled)
			} else if j.State == Running && r.script.NoRequeue {
				j.stopAs(NodeFail)
			} else {
				q.setState(j, Pending, forResources)
			}
		}
	})
}

// write passes a piece of the job's output to its file or to srun.
func (r *run) write(piece record.OutputWritten) {
	o := r.stdout
	if piece.Stream == record.Stderr {
		o = r.stderr
	}
	switch {
	case o.path == "":
		r.caller(piece)
	case o.atWorker == "" && r.err == nil:
		if r.err = o.open(r.site, !r.script.Append); r.err == nil {
			_, r.err = o.file.Write(piece.Data)
		}
	}
}

// conclude returns the final state of the job. A failure outside the job's script is shown to the user. It
// is also appended to the job's stderr file, where the submitting program looks for errors.
func (r *run) conclude(result frontend.Result) (state State, reason string, exit int) {
	var stoppedAs State
	r.q.update(func() { stoppedAs = r.job.stoppedAs })
	err := cmp.Or(result.Err, r.err)

	state = Failed
	reason = badLaunch
	exit = 1
	switch {
	case result.Outcome == record.OutcomeOK && err == nil:
		state = Completed
		reason = noReason
		exit = 0
	case stoppedAs == NodeFail:
		state = stoppedAs
		reason = noReason
		err = errors.New("the job's host was lost, and --no-requeue prevents a restart")
	case result.Outcome == record.OutcomeInterrupted || stoppedAs != "":
		state = Cancelled
		reason = noReason
		exit = 0
		err = nil
	case result.Outcome == record.OutcomeApp:
		reason = badExit
		exit = result.Exit
		if r.endReason == "" {
			err = r.err
		}
	case result.Outcome == record.OutcomeLimit && r.site != "":
		state = Timeout
		reason = timeLimit
	case r.site != "":
		reason = noReason
	}

	if err != nil {
		r.q.warn(r.job.ID(), withoutLines(err.Error(), r.excluded))
		if r.stderr.open(r.site, false) == nil && r.stderr.file != nil {
			fmt.Fprintf(r.stderr.file, "zorilla: job %s: %v\n", r.job.ID(), err)
		}
	}

	r.stdout.file.Close()
	r.stderr.file.Close()
	return state, reason, exit
}

// withoutLines removes each of the given texts from a message in which it fills whole lines. The first line
// of the message always remains.
func withoutLines(message string, texts []string) string {
	message += "\n"
	for _, text := range texts {
		message = strings.ReplaceAll(message, "\n"+text+"\n", "\n")
	}
	return strings.TrimSuffix(message, "\n")
}

// signal runs scancel with the given options at the worker of each listed job that is running.
func (q *Queue) signal(numbers []int, options []string) error {
	names := make(map[int]string)
	q.each(numbers, func(j *queuedJob) {
		if j.State == Running && !j.exited {
			names[j.Number] = j.run
		}
	})

	state, err := record.OpenState("")
	if err != nil {
		return err
	}
	session, err := control.OpenRun(state, q.session.Run)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(q.ctx, requestTimeout/2)
	defer cancel()

	var errs []error
	for number, name := range names {
		argv := slices.Concat([]string{"sh", "-c", `exec "$ZORILLA_BATCH/bin/$0" "$@"`, "scancel"}, options, []string{strconv.Itoa(number)})
		if err := runAtWorker(ctx, session.Inner(name), argv); err != nil {
			errs = append(errs, fmt.Errorf("cannot send the signal to job %d: %w", number, err))
		}
	}
	return errors.Join(errs...)
}

func runAtWorker(ctx context.Context, job *control.RunClient, argv []string) error {
	conn, err := job.DialWorker(ctx, access.Shell, 0, 0)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	client := command.Client{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard}
	exit, err := client.Run(conn, command.Request{Argv: argv})
	switch {
	case errors.Is(err, command.ErrBroken): // the signal may end the job, which closes the connection
	case err != nil:
		return err
	case exit.Code == 1:
		return errors.New("the signal is unknown on the worker's host, or the job script has not started yet")
	}
	return ctx.Err()
}
