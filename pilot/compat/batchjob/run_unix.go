//go:build unix

package batchjob

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// killWait is the time between SIGTERM and SIGKILL for a job that cancels or requeues itself, like Slurm's
// KillWait.
const killWait = wire.GracePeriod

// ownGroup reports whether the script gets its own process group, so that this process controls which
// signals it receives and when. Systems other than Linux have no guard process and kill a worker through
// its process group.
const ownGroup = runtime.GOOS == "linux"

// run runs the script, whose command is argv, and returns its exit status.
func (alloc *Allocation) run(argv []string) (int, error) {
	if err := alloc.setVariables(); err != nil {
		return 1, err
	}
	if err := alloc.changeDir(argv); err != nil {
		return 1, err
	}
	orders, err := alloc.dir.listen()
	if err != nil {
		return 1, err
	}

	argv = alloc.forBash(argv)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = os.Stdin
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: ownGroup}
	if alloc.WorkDir != "" {
		cmd.Dir = alloc.WorkDir
		setenv("PWD", alloc.WorkDir)
	}

	flush, err := alloc.redirect(cmd)
	if err != nil {
		return 1, err
	}

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if alloc.Shielded && alloc.Warning.Signal == "" {
		signal.Ignore(syscall.SIGUSR1, syscall.SIGUSR2) // the script inherits the ignored signals
	}

	if err := cmd.Start(); err != nil {
		return 126, err
	}
	script := &running{Allocation: alloc, cmd: cmd}
	status, err := script.wait(stop, orders)

	// The worker's guard waits for background processes that have the worker's output open. It does not know the
	// pipes to the script's output files, so this process waits for those.
	var writerTimeout time.Duration
	if status == 0 && !script.stopping {
		writerTimeout = process.WriterTimeout
	}
	return status, cmp.Or(flush(writerTimeout), err)
}

// changeDir changes to the directory that the script's directives name. It makes the script's path
// in argv absolute, so that the script is still found.
func (alloc *Allocation) changeDir(argv []string) error {
	if alloc.Dir == "" {
		return nil
	}

	dir := alloc.Dir
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(alloc.SubmitDir, dir)
		if err := os.MkdirAll(dir, 0o777); err != nil {
			return err
		}
	}

	// Slurm would fail to create the output file there, or else start the script in /tmp. A script that
	// started in the project instead could succeed with other files.
	err := os.Chdir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("the job script did not run: %s has no directory %s", host(), dir)
		return hint.Errorf(err, "use a site that has it, or remove the directive that names it to start in the current directory")
	}
	if err != nil {
		return err
	}

	setenv("PWD", dir)
	if i := slices.Index(argv, alloc.Path); i >= 0 {
		argv[i] = alloc.scriptPath()
	}
	return nil
}

// forBash makes every bash in the job read start.bash, and returns the command to run. A script for sh
// runs in bash if that is available, because sh is bash on most clusters.
func (alloc *Allocation) forBash(argv []string) []string {
	setenv("ZORILLA_BASH_ENV", os.Getenv("BASH_ENV"))
	setenv("BASH_ENV", alloc.dir.file(startName))
	if filepath.Base(argv[0]) == "sh" {
		if bash, err := exec.LookPath("bash"); err == nil {
			argv[0] = bash
		}
	}
	if filepath.Base(argv[0]) != "bash" {
		return argv
	}

	setenv("ZORILLA_SHELL", "plain")
	for _, a := range argv[1:] {
		if !strings.HasPrefix(a, "-") {
			break
		}
		if a == "--login" || (!strings.HasPrefix(a, "--") && strings.Contains(a, "l")) {
			setenv("ZORILLA_SHELL", "login")
			return slices.Insert(argv, 1, "--noprofile")
		}
	}
	return argv
}

// running is the state of a started script.
type running struct {
	*Allocation
	cmd      *exec.Cmd
	warned   bool
	stopping bool // all of the script's processes have received SIGTERM
}

// wait forwards signals to the script until it has ended, and returns its exit status.
func (r *running) wait(stop <-chan os.Signal, orders <-chan order) (int, error) {
	ended := make(chan int, 1)
	go func() { ended <- waitFor(r.cmd) }()

	var warn, terminate, kill, poll <-chan time.Time
	if r.Warning.Signal != "" && r.Walltime > 0 {
		// If the warning signal is already due, send it after half of the wall time. Sent at once, it
		// would arrive before the script can trap it.
		left := r.Walltime - r.Warning.Before
		if left <= 0 {
			left = r.Walltime / 2
		}
		warn = time.After(left)
	}

	status := 0
	endedBy := ""
	slow := time.After(slowProfile)
	for done := false; !done; {
		select {
		case <-slow:
			if r.dir.inProfile() {
				fmt.Fprintf(os.Stderr, "%s: after %v, bash -l is still reading your profile on %s\nhint: remove -l from the script's first line; the script gets your login environment without it\n", jobCommand, slowProfile, host())
			}
		case <-warn:
			r.warn()
		case <-stop:
			if r.warn() {
				terminate = time.After(r.Warning.Before * 3 / 4)
			} else if terminate == nil {
				r.terminate()
			}
		case <-terminate:
			r.terminate()
		case o := <-orders:
			if o.kind != orderCancel && o.kind != orderRequeue {
				r.signal(o)
			} else if endedBy == "" {
				endedBy = o.kind
				kill = time.After(killWait)
				r.terminateAll()
			}
		case status = <-ended:
			// When stopping, also wait for the process group. A shell exits immediately on SIGTERM, while
			// its children may still be saving their state.
			done = !r.stopping || !ownGroup
			poll = time.Tick(20 * time.Millisecond)
		case <-poll:
			done = r.groupExited()
		case <-kill:
			done = true // stop waiting; the worker's guard process kills the remaining processes
		}
	}

	if endedBy == orderCancel {
		return 128 + int(syscall.SIGTERM), errors.New("the job script cancelled its own job")
	}
	if r.dir.inProfile() && !r.stopping {
		return status, hint.Errorf(fmt.Errorf("the job script did not run: your profile on %s exits bash or starts another shell", host()),
			"remove -l from the script's first line")
	}
	return status, nil
}

// slowProfile is how long a login shell may read the user's profile before a warning is printed.
const slowProfile = 30 * time.Second

// inProfile reports whether a login shell has begun to read the user's profile and has not finished.
func (d jobDir) inProfile() bool {
	info, err := os.Stat(d.file(profileName))
	return err == nil && info.Size() > 0
}

// warn sends the warning signal that the script requested, at most once. It reports whether this call
// delivered the signal to a process.
func (r *running) warn() bool {
	if r.Warning.Signal == "" || r.warned {
		return false
	}
	r.warned = true
	if r.Warning.Shell {
		return r.signal(order{orderShell, signalOf(r.Warning.Signal)})
	}
	return r.signal(order{orderTasks, signalOf(r.Warning.Signal)})
}

// terminate forwards the SIGTERM that this process has received, at most once.
func (r *running) terminate() {
	if !r.stopping && ownGroup {
		r.terminateAll()
	}
	r.stopping = true
}

// terminateAll sends SIGTERM to all processes of the script.
func (r *running) terminateAll() {
	// Adopt and reap the shell's children, because the shell usually exits before them. The worker's guard
	// process would reap them only seconds later, and until then they would count as members of the
	// process group.
	_ = process.AdoptOrphans() // a failure only delays the end of the job
	r.signal(order{orderAll, syscall.SIGTERM})
	r.stopping = true
}

// groupExited reaps the orphans in the script's process group, and reports whether the group is
// empty. The script's own process must have been waited for.
func (r *running) groupExited() bool {
	group := -r.cmd.Process.Pid
	for {
		pid, _ := syscall.Wait4(group, nil, syscall.WNOHANG, nil)
		if pid <= 0 {
			return syscall.Kill(group, 0) != nil
		}
	}
}

// signal sends the order's signal, and reports whether any process received it.
func (r *running) signal(o order) (sent bool) {
	switch o.kind {
	case orderShell:
		return r.cmd.Process.Signal(o.signal) == nil
	case orderAll:
		group := 0
		if ownGroup {
			group = -r.cmd.Process.Pid
		}
		return syscall.Kill(group, o.signal) == nil
	}
	for _, pid := range r.dir.taskProcesses() {
		sent = syscall.Kill(pid, o.signal) == nil || sent
	}
	return sent
}

// waitFor waits for a command and returns its exit status as a shell reports it.
func waitFor(cmd *exec.Cmd) int {
	_ = cmd.Wait() // ProcessState has the outcome
	if cmd.ProcessState == nil {
		return 1
	}
	return process.ShellStatus(cmd.ProcessState)
}
