//go:build linux

package daemon

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// batchBoot returns the boot record of a pilot in a batch job, which must find its own scratch space, and the
// directory that it will use.
func (w *world) batchBoot() (b boot.Record, place string) {
	w.t.Helper()
	b = w.boot(wire.RolePilot)
	place = w.t.TempDir()
	b.Base = ""
	b.Scratch = place
	b.Slots = 0
	return b, place
}

// A submission is the command with which a scheduler starts an agent. The binary and the boot file are
// either in the job's own directory or shared with other jobs.
type submission struct {
	dir string // directory of the files that were sent with the job
	cmd *exec.Cmd
}

// unpackJob copies this binary and a boot record to a new directory, as a job script would unpack them.
func (w *world) unpackJob(b boot.Record, env ...string) *submission {
	w.t.Helper()
	dir := filepath.Join(w.t.TempDir(), "job")
	if err := os.Mkdir(dir, 0o700); err != nil {
		w.t.Fatal(err)
	}
	data, err := b.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "boot"), data, 0o600); err != nil {
		w.t.Fatal(err)
	}
	from, err := os.Open(os.Args[0])
	if err != nil {
		w.t.Fatal(err)
	}
	defer from.Close()
	to, err := os.OpenFile(filepath.Join(dir, "pilot"), os.O_CREATE|os.O_WRONLY, 0o700)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := io.Copy(to, from); err != nil {
		w.t.Fatal(err)
	}
	if err := to.Close(); err != nil {
		w.t.Fatal(err)
	}
	s := &submission{dir: dir, cmd: exec.Command("./pilot", "agent", string(b.Session), "boot")}
	s.cmd.Dir = dir
	s.cmd.Env = slices.Concat(slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "TMPDIR=") || strings.HasPrefix(kv, "GAT_")
	}), []string{noHome}, env)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return s
}

func (w *world) run(s *submission) *pilotProcess {
	w.t.Helper()
	p := &pilotProcess{t: w.t, ended: make(chan struct{}), cmd: s.cmd}
	p.cmd.Stderr = &p.stderr
	p.cmd.WaitDelay = testTimeout // also wait for descendants that hold the pipe open
	for try := 0; ; try++ {
		err := p.cmd.Start()
		if err == nil {
			break
		}
		if try == 100 { // retry after ETXTBSY: other tests fork while the binary is written
			w.t.Fatal(err)
		}
		<-time.After(5 * time.Millisecond)
		p.cmd = &exec.Cmd{Path: s.cmd.Path, Args: s.cmd.Args, Dir: s.cmd.Dir, Env: s.cmd.Env, SysProcAttr: s.cmd.SysProcAttr, Stderr: &p.stderr, WaitDelay: testTimeout}
	}
	go func() {
		defer close(p.ended)
		p.err = p.cmd.Wait()
	}()
	w.t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.ended
	})
	return p
}

// until polls a condition, and fails the test after testTimeout.
func until(t *testing.T, what string, so func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !so(); {
		if time.Now().After(deadline) {
			t.Fatalf("%s: timed out after %v", what, testTimeout)
		}
		<-time.After(10 * time.Millisecond)
	}
}

func isGone(path string) bool {
	_, err := os.Lstat(path)
	return os.IsNotExist(err)
}

// A pilot that was sent with its batch job removes its binary and boot file at startup, and leaves no
// files when it exits.
func TestBatchPilotRemovesSentFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, place := w.batchBoot()
	s := w.unpackJob(b, "GAT_JOB=4711_3", "GAT_CORES=2", "GAT_NODE=1", "GAT_GPUS=GPU-a,GPU-b")
	p := w.run(s)
	up := wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	if o := up.Peer.Offer; up.Peer.Job != "4711_3" || up.Peer.Part != 1 || o.Slots == 0 || o.Slots > 2 || o.Cores > 2 || o.GPUs != 2 {
		t.Errorf("the pilot joined as %+v", up.Peer)
	}
	if !isGone(s.dir) {
		left, _ := filepath.Glob(filepath.Join(s.dir, "*"))
		t.Errorf("files that were sent with the job remain: %q", left)
	}
	w.submit(1, "pwd; env | grep ^GAT_; exit 0")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	if got := w.read("worker-0/stdout"); strings.Contains(got, "GAT_") || !strings.HasPrefix(got, filepath.Join(place, disk.BaseName(os.Getuid()))+"/") {
		t.Errorf("the worker printed %q, want a directory in %s and no GAT_ variables", got, place)
	}
	if stderr := p.waitExit(testTimeout); p.err != nil {
		t.Errorf("the pilot ended with %v: %s", p.err, stderr)
	}
	if left := names(t, place); len(left) > 0 {
		t.Errorf("files remain: %q", left)
	}
}

// children returns the descendants of a process.
func children(t *testing.T, pid int) (list []int) {
	t.Helper()
	all, err := procstat.List("/proc")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if p.Parent == pid {
			list = append(list, p.PID)
			list = append(list, children(t, p.PID)...)
		}
	}
	return list
}

// A scheduler kills the process group of an idle or busy pilot. No files or processes may remain.
func TestGroupKilled(t *testing.T) {
	t.Parallel()
	for _, busy := range []bool{false, true} {
		t.Run(map[bool]string{false: "idle", true: "busy"}[busy], func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			b, place := w.batchBoot()
			s := w.unpackJob(b, "GAT_JOB=1", "GAT_CORES=2")
			p := w.run(s)
			if busy {
				w.submit(1, "sleep 1000 & sleep 1000; echo $!")
				wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
			} else {
				wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
			}
			ran := children(t, p.cmd.Process.Pid)
			if len(ran) == 0 {
				t.Error("the pilot has no reaper")
			}
			for _, pid := range ran {
				// A process sets its name a moment after it has started.
				until(t, "process "+strconv.Itoa(pid)+" has a recognizable name", func() bool {
					comm, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/comm")
					name := strings.TrimSpace(string(comm))
					return err != nil || name == "pilot" || name == "sleep" || strings.HasSuffix(name, "sh") // the pilot runs a login shell to read the environment
				})
			}
			if err := syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			p.waitExit(testTimeout)
			until(t, "the scratch directory is empty", func() bool { return len(names(t, place)) == 0 })
			for _, pid := range ran {
				until(t, "a process ends", func() bool { return isGone("/proc/"+strconv.Itoa(pid)) || isZombie(pid) })
			}
			if !isGone(s.dir) {
				t.Error("the files that were sent with the job still exist")
			}
		})
	}
}

func isZombie(pid int) bool {
	p, err := procstat.Read(pid)
	return err == nil && p.Zombie
}

// Two pilots share one boot file and binary. The cleanup after one is killed must not remove the files of
// the other.
func TestPilotsShareBootFile(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, place := w.batchBoot()
	b.Keep = true
	b.Slots = 1
	b.Idle = boot.Duration(core.Forever)
	b.Token, b.Secret = w.token(wire.RolePilot, 2)
	data, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	boot := filepath.Join(t.TempDir(), "boot-1")
	if err := os.WriteFile(boot, data, 0o600); err != nil {
		t.Fatal(err)
	}
	var ps []*pilotProcess
	for range 2 {
		cmd := exec.Command(os.Args[0], "agent", string(b.Session), boot)
		cmd.Env = append(os.Environ(), noHome)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		ps = append(ps, w.run(&submission{cmd: cmd}))
		wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	}
	if isGone(boot) || isGone(os.Args[0]) {
		t.Fatal("the shared boot file or binary was removed")
	}
	syscall.Kill(-ps[0].cmd.Process.Pid, syscall.SIGKILL)
	ps[0].waitExit(testTimeout)
	logs := func() int {
		list, _ := filepath.Glob(filepath.Join(place, "*", "s-*", "log-*"))
		return len(list)
	}
	until(t, "the killed pilot's log is removed", func() bool { return logs() == 1 })
	w.submit(1, "true")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	if stderr := ps[1].waitExit(testTimeout); ps[1].err != nil {
		t.Errorf("the pilot ended with %v: %s", ps[1].err, stderr)
	}
	until(t, "the scratch directory is empty", func() bool { return len(names(t, place)) == 0 })
}

// A pilot obeys the scheduler's remaining time if that is shorter than the boot record's wall time.
func TestPilotObeysSchedulerTimeLeft(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, place := w.batchBoot()
	b.Walltime = boot.Duration(time.Hour)
	p := w.run(w.unpackJob(b, "GAT_JOB=1", "GAT_LEFT=12"))
	began := time.Now()
	w.submit(1, `trap '' TERM; while :; do sleep 1; done`)
	wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
	lost := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Lost })
	if lost.Reason.Code != wire.ReasonWalltime {
		t.Errorf("the worker was lost for %q, want %q", lost.Reason, wire.ReasonWalltime)
	}
	p.waitExit(testTimeout)
	if took := time.Since(began); took > load.Stretch(12*time.Second) {
		t.Errorf("a pilot with 12 s left took %v", took)
	}
	if left := names(t, place); len(left) > 0 {
		t.Errorf("files remain: %q", left)
	}
}

// A pilot leaves when it gets a scheduler's warning signal, and tolerates a repeated signal.
func TestPilotLeavesOnWarningSignal(t *testing.T) {
	t.Parallel()
	for s, want := range map[syscall.Signal]wire.Reason{
		syscall.SIGUSR1: {Code: wire.ReasonWalltime},
		syscall.SIGXCPU: {Code: wire.ReasonWalltime},
		syscall.SIGUSR2: {Code: wire.ReasonSignal, Name: syscall.SIGUSR2.String()},
	} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			b, place := w.batchBoot()
			p := w.run(w.unpackJob(b, "GAT_JOB=1"))
			w.submit(1, `sleep 1000`)
			wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
			syscall.Kill(-p.cmd.Process.Pid, s) // to all processes of the job
			if lost := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Lost }); lost.Reason != want {
				t.Errorf("the worker was lost for %q, want %q", lost.Reason, want)
			}
			syscall.Kill(-p.cmd.Process.Pid, s)
			if down := wait(w, func(core.PeersDown) bool { return true }); down.Reason != want {
				t.Errorf("the pilot left for %q, want %q", down.Reason, want)
			}
			if stderr := p.waitExit(testTimeout); p.err != nil {
				t.Errorf("the pilot ended with %v: %s", p.err, stderr)
			}
			if left := names(t, place); len(left) > 0 {
				t.Errorf("files remain: %q", left)
			}
		})
	}
}

// A scheduler signals all processes of a job. The worker then counts as lost, regardless of which process
// gets the signal first and how the worker exits. If the pilot gets no signal, the worker counts as
// exited.
func TestPreemptedWorkerIsLost(t *testing.T) {
	t.Parallel()
	const (
		dies  = `echo $$; exec sleep 1000`
		exits = `trap 'exit 143' TERM; echo $$; while :; do sleep 0.05; done`
		saves = `trap 'exit 0' TERM; echo $$; sleep 1000 & wait`
	)
	for name, c := range map[string]struct {
		script string
		job    string
		order  string // the order in which the worker (w) and the pilot (p) get SIGTERM, and the pilot SIGCONT (c)
		want   job.Change
	}{
		"worker first":                  {dies, "1", "wp", job.Lost},
		"worker exits first":            {exits, "1", "wp", job.Lost},
		"pilot first":                   {dies, "1", "pw", job.Lost},
		"pilot first, worker exits 143": {exits, "1", "pw", job.Lost},
		"pilot first, worker exits 0":   {saves, "1", "pw", job.Lost},
		"woken, worker exits 0 first":   {saves, "1", "cwp", job.Lost},
		"worker only":                   {dies, "1", "w", job.Exited},
		"no scheduler":                  {dies, "", "w", job.Exited},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			b, place := w.batchBoot()
			p := w.run(w.unpackJob(b, "GAT_JOB="+c.job))
			w.submit(1, c.script)
			running := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running })
			until(t, "the program has begun", func() bool {
				out, err := w.out.ReadFile("worker-0/stdout")
				return err == nil && len(out) > 0
			})
			for i, who := range c.order {
				if i > 0 {
					<-time.After(executor.PreemptionTime / 5)
				}
				pid := p.cmd.Process.Pid
				signal := syscall.SIGTERM
				switch who {
				case 'w':
					pid = running.PID
				case 'c':
					signal = syscall.SIGCONT
				}
				err := syscall.Kill(pid, signal)
				if errors.Is(err, syscall.ESRCH) && i > 0 {
					err = nil // the pilot has already stopped the worker
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			e := wait(w, func(e core.WorkerChanged) bool { return e.Change >= job.Exited })
			if e.Change != c.want {
				t.Errorf("the worker is %s for %q, want it %s", e.Change, e.Reason, c.want)
			}
			if stderr := p.waitExit(testTimeout); p.err != nil {
				t.Errorf("the pilot ended with %v: %s", p.err, stderr)
			}
			if left := names(t, place); len(left) > 0 {
				t.Errorf("files remain: %q", left)
			}
		})
	}
}

// On a pilot with four GPUs, two workers that need two each get different GPUs, also in later attempts. A
// worker that needs no GPU sees none.
func TestWorkersGetSeparateGPUs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, _ := w.batchBoot()
	b.Slots = 4
	b.Idle = boot.Duration(core.Forever)
	w.run(w.unpackJob(b, "GAT_JOB=1", "GAT_GPUS=GPU-a,GPU-b,GPU-c,GPU-d", "HIP_VISIBLE_DEVICES=0"))
	// The second attempts wait for each other, which proves that they run at the same time.
	met := t.TempDir()
	script := `echo $CUDA_VISIBLE_DEVICES; test -z "$ROCR_VISIBLE_DEVICES$HIP_VISIBLE_DEVICES"; s=$?
[ $ZORILLA_ATTEMPT -gt 1 ] || exec kill -9 $$
: >"$1/$ZORILLA_RANK"
until [ -e "$1/0" ] && [ -e "$1/1" ]; do sleep 0.05; done
exit $s`
	w.submitSpec(job.Spec{Want: 2, Retries: 3, Needs: wire.Requirements{GPUs: 2},
		Program: wire.Program{Argv: []string{"/bin/sh", "-c", script, "sh", met}}})
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	got := []string{w.read("worker-0/stdout"), w.read("worker-1/stdout")}
	slices.Sort(got)
	if got[0] != "GPU-a,GPU-b\n" || got[1] != "GPU-c,GPU-d\n" {
		t.Errorf("the workers had %q", got)
	}
	w.submit(1, `echo "<$CUDA_VISIBLE_DEVICES>"`)
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	if got := w.read("worker-0/stdout"); got != "<>\n" {
		t.Errorf("a worker that asks for no GPU has %q", got)
	}
}

// The launcher connects to two pilots on one host knowing only their process IDs. It finds their sockets
// and their removed binary through /proc.
func TestAttachThroughProc(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, place := w.batchBoot()
	b.Hubs = nil
	b.Socket = "pilot.sock"
	b.Slots = 1
	var ps []*pilotProcess
	for i := range 2 {
		b.Token, b.Secret = w.token(wire.RolePilot, 1)
		p := w.run(w.unpackJob(b, fmt.Sprintf("GAT_JOB=%d", i)))
		ps = append(ps, p)
		proc := "/proc/" + strconv.Itoa(p.cmd.Process.Pid)
		socket := "./pilot.sock-" + strconv.Itoa(p.cmd.Process.Pid)
		until(t, "the pilot's socket exists", func() bool { _, err := os.Stat(proc + "/cwd/" + socket); return err == nil })
		relay := exec.Command(proc+"/exe", "attach", socket)
		relay.Dir = proc + "/cwd"
		conn, err := newPipeConn(relay)
		if err != nil {
			t.Fatal(err)
		}
		peer, err := w.ep.Connect(t.Context(), conn, transport.Local, transport.Options{Admit: true})
		if err != nil {
			t.Fatal(err)
		}
		up := wait(w, func(e core.PeerUp) bool { return e.Peer.ID == peer.ID })
		if up.Peer.Job != strconv.Itoa(i) {
			t.Errorf("the socket of pilot %d belongs to job %q", i, up.Peer.Job)
		}
	}
	w.submit(2, "true")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	for _, p := range ps {
		if stderr := p.waitExit(testTimeout); p.err != nil {
			t.Errorf("a pilot ended with %v: %s", p.err, stderr)
		}
	}
	if left := names(t, place); len(left) > 0 {
		t.Errorf("files remain: %q", left)
	}
}
