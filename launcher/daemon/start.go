package daemon

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// logName is the file in a session's directory that receives the standard error of its process.
const logName = "stderr"

// Start runs cmd detached from the terminal. The command must call [Serve] with its standard input and
// output. Start passes events and questions to cfg, and returns the session's state when it can take
// jobs. If the session ends before that, Start returns a nil state and the session's result.
func Start(cmd *exec.Cmd, cfg runner.Config, stop runner.Stopper) (info *runner.Info, end runner.Result, err error) {
	log, err := openLog(cfg.State, cfg.Name)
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
	started, err := control.FollowPipe[startResult](out, in, control.Follower{
		Event:   cfg.Events,
		Ask:     cfg.Ask,
		Stop:    stop.Graceful,
		StopNow: stop.Now,
	})
	if started.Info != nil {
		return started.Info, end, cmd.Process.Release()
	}
	out.Close()
	exit := cmd.Wait()
	if err != nil {
		err = fmt.Errorf("the process of session %s exited during startup: %w", cfg.Name, cmp.Or(exit, err))
		return nil, end, hint.Errorf(err, "read its log in %s", log.Name())
	}
	return nil, started.End.decode(), nil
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
