package batchjob_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

// idle is a shell command that waits for a trap. It leaves no long-running process behind.
const idle = "while :; do sleep 0.01; done"

func (r *run) terminate() {
	r.t.Helper()
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		r.t.Fatal(err)
	}
}

func TestCancelItself(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"scancel $SLURM_JOB_ID", "scancel --name test", "qdel $SLURM_JOB_ID.lab"} {
		newWorker(t, batchjob.Allocation{}).start(command + "; echo continued").wantEnd(143)
	}
}

func TestCancelOtherJobsByFilter(t *testing.T) {
	t.Parallel()
	newWorker(t, batchjob.Allocation{}).start("scancel --name other; scancel --me --state PENDING; echo continued").wantEnd(0, "continued")
}

func TestRequeue(t *testing.T) {
	t.Parallel()
	w := newWorker(t, batchjob.Allocation{})
	w.start("scontrol requeue $SLURM_JOB_ID; echo continued").wantEnd(143)
	if !w.Requeued() || w.Requeued() {
		t.Error("Requeued must report the request exactly once")
	}

	w.env = append(w.env, batchjob.RestartsVariable+"=100")
	w.start("scontrol requeue $SLURM_JOB_ID; echo $?").wantEnd(0, "1")
	if w.Requeued() {
		t.Error("the job is requeued beyond the limit")
	}
}

func TestScancelSignal(t *testing.T) {
	t.Parallel()
	const traps = `trap "echo script; exit" USR2; `
	newWorker(t, batchjob.Allocation{}).start(traps+`scancel -b -s USR2 $SLURM_JOB_ID; `+idle).wantEnd(0, "script")
	newWorker(t, batchjob.Allocation{}).start(traps+`srun -n 1 bash -c 'trap "echo step; exit" USR2; scancel -s USR2 $SLURM_JOB_ID; `+idle+`'; echo end`).wantEnd(0, "step", "end")
}

// The job waits for a step that saves its state, although the shell exits at once.
func TestTerminateReachesSteps(t *testing.T) {
	t.Parallel()
	w := newWorker(t, batchjob.Allocation{})
	r := w.start(`srun -n 1 bash -c 'trap "sleep 0.1; echo >saved; exit" TERM; echo ready; exec >/dev/null; ` + idle + `'; echo continued`)
	r.wantLine("ready")
	r.terminate()
	r.wantEnd(143)
	w.wantFile("saved", "\n")
}

// A script that has asked for a warning gets that signal, and not yet SIGTERM, when its worker must stop.
func TestWarningReplacesTerminate(t *testing.T) {
	t.Parallel()
	warning := wire.Warning{Signal: "USR1", Before: time.Hour, Shell: true}
	r := newWorker(t, batchjob.Allocation{Script: wire.Script{Warning: warning}}).start(`trap 'echo warned; exit 0' USR1; echo ready; ` + idle)
	r.wantLine("ready")
	r.terminate()
	r.wantEnd(0, "warned")
}

// The warning comes shortly before the wall time ends. SIGKILL needs no trap, so the test does not
// depend on how fast the script starts.
func TestWarningBeforeWalltime(t *testing.T) {
	t.Parallel()
	warning := wire.Warning{Signal: "KILL", Before: time.Hour, Shell: true}
	job := batchjob.Allocation{Script: wire.Script{Warning: warning}, Walltime: time.Hour + 50*time.Millisecond}
	newWorker(t, job).start(idle).wantEnd(137)
}

// A real scheduler's warnings to all processes must not end a script that does not expect them.
func TestShieldedScriptIgnoresUserSignals(t *testing.T) {
	t.Parallel()
	newWorker(t, batchjob.Allocation{Shielded: true}).start("kill -USR1 $$; kill -USR2 $$; echo alive").wantEnd(0, "alive")
}
