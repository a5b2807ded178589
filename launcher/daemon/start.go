package daemon

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// logName is the file in a session's directory that gets what its process says when it crashes.
const logName = "stderr"

// Start runs a command that calls [Serve] with its standard input and output, apart from this terminal.
// It passes events and questions on to opts, and returns when the session can take jobs. When the
// session has ended instead, it returns how.
func Start(cmd *exec.Cmd, opts runner.Config, stop runner.Stopper) (info *runner.Info, end runner.Result, err error) {
	log, err := openLog(opts.State, opts.Name)
	if err != nil {
		return nil, end, err
	}
	defer log.Close()
	cmd.Stderr, cmd.SysProcAttr = log, Detached()
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, end, err
	}
	defer in.Close()
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, end, err
	}
	defer out.Close()
	if err := cmd.Start(); err != nil {
		return nil, end, err
	}
	m, err := (&follower{conn: newConn(out, in), events: opts.Events, ask: opts.Ask, stop: stop}).follow()
	if m.Info != nil {
		return m.Info, end, cmd.Process.Release()
	}
	in.Close()
	out.Close()
	if exit := cmd.Wait(); err != nil {
		return nil, end, fmt.Errorf("the process of session %s has ended (%w); see %s", opts.Name, cmp.Or(exit, err), log.Name())
	}
	end, err = m.Result.decode()
	return nil, end, err
}

func openLog(stateDir, name string) (*os.File, error) {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return nil, err
	}
	dir, err := state.SessionPath(name)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, logName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}
