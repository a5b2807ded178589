package sessiondir

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// StartReaper starts the reaper, a process that cleans up if this pilot or hub is killed. program is a
// path of this binary, and name is the reaper's argv[0]. The caller calls dismiss when it has finished its
// own cleanup.
//
// The reaper has its own process group, because schedulers kill whole groups. It stays in the caller's
// process session, because package process kills children in other sessions as leftovers of workers.
func StartReaper(program, name string, d *Dir) (dismiss func(), err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()

	cmd := &exec.Cmd{
		Path:        program,
		Args:        []string{name, "reaper", d.Path, d.suffix},
		Dir:         "/",
		Env:         []string{"GOMAXPROCS=1"},
		Stdin:       r,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if err := cmd.Start(); err != nil {
		w.Close()
		return nil, err
	}

	return func() {
		w.Write([]byte{reaperDone}) //nolint:errcheck // the reaper may have been killed
		w.Close()
		late := time.AfterFunc(time.Second, func() { cmd.Process.Kill() }) //nolint:errcheck // the reaper may have exited
		cmd.Wait()                                                         //nolint:errcheck // the exit status does not matter
		late.Stop()
	}, nil
}

// IgnoreSignals sets the process name and ignores the signals that end a job, because a cleanup process
// must outlive the pilot or hub that started it.
func IgnoreSignals() {
	process.SetName(filepath.Base(os.Args[0]))
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGXCPU, unix.SIGPIPE)
}
