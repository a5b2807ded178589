package record

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// Names of the file with the command of --on-end, before and after the command has been started.
//
// The command may contain a token. It is therefore stored only in this file of the run's state directory,
// with mode 0600, and the shell reads it from there. Only the process that renames the file runs the
// command, so the command runs once.
const (
	onEndDue   = "on-end" + scriptExtension
	onEndTaken = "on-end-taken" + scriptExtension
)

// Limits on the command given with --on-end.
const (
	onEndTimeout   = 10 * time.Minute
	maxOnEndOutput = 64 << 10 // maximum number of bytes of the command's output that are returned
)

// SaveOnEnd writes the command of --on-end into the state directory of a run.
func SaveOnEnd(dir, command string) error {
	return os.WriteFile(filepath.Join(dir, onEndDue), []byte(command+"\n"), 0o600)
}

// InheritOnEnd moves the --on-end command of an earlier run, if it has one, to the state directory of its
// rerun. If keep is set, it copies the command instead.
func InheritOnEnd(dir, earlier string, keep bool) error {
	transfer := os.Rename
	if keep {
		transfer = func(from, to string) error {
			command, err := os.ReadFile(from)
			if err != nil {
				return err
			}
			return os.WriteFile(to, command, 0o600)
		}
	}

	for _, name := range []string{onEndDue, onEndTaken} {
		if err := transfer(filepath.Join(earlier, name), filepath.Join(dir, onEndDue)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// RunOnEnd runs the command of --on-end of a run that has ended, and returns its output. It does
// nothing if there is no command, or another process has started it. The command does not depend on the
// terminal, which may be closed or stopped. Its file is removed, unless the run is a sweep with tasks
// to run again.
func RunOnEnd(ctx context.Context, run RunInfo) (output []byte, err error) {
	output, err = runOnEnd(ctx, run)
	if err != nil {
		err = fmt.Errorf("the --on-end command of run %s failed: %w", run.Header.Run, err)
	}
	return output, err
}

func runOnEnd(ctx context.Context, run RunInfo) ([]byte, error) {
	file := filepath.Join(run.Path, onEndTaken)
	err := os.Rename(filepath.Join(run.Path, onEndDue), file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if sweep := run.Status.Sweep; sweep == nil || sweep.Done == sweep.Tasks {
		defer os.Remove(file)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, onEndTimeout, fmt.Errorf("timed out after %.0f minutes", onEndTimeout.Minutes()))
	defer cancel()

	cmd := scriptCommand(ctx, file)
	if _, err := os.Stat(run.Dir); err == nil {
		cmd.Dir = run.Dir
	}
	var output cappedOutput
	cmd.Env = append(cmd.Environ(), onEndVariables(run)...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.WaitDelay = time.Second // background processes of the command may keep the pipe open

	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return output, nil
	case ctx.Err() != nil:
		return output, fmt.Errorf("the command was killed: %w", context.Cause(ctx))
	default:
		return output, err
	}
}

// onEndVariables returns the environment variables that describe a run to its --on-end command. The values
// never contain text from a site.
func onEndVariables(run RunInfo) []string {
	st := run.Status
	total := st.Workers
	done := st.Done
	failed := st.Failed
	if sweep := st.Sweep; sweep != nil {
		total = sweep.Tasks
		done = sweep.Done
		failed = sweep.Failed
	}
	took := max(0, st.Ended.Sub(st.Started))
	return []string{
		"ZORILLA_RUN=" + run.Header.Run,
		"ZORILLA_OUT=" + st.Out,
		"ZORILLA_OUTCOME=" + string(st.Outcome),
		"ZORILLA_EXIT=" + strconv.Itoa(st.Exit),
		"ZORILLA_SECONDS=" + strconv.Itoa(int(took.Seconds())),
		"ZORILLA_TOTAL=" + strconv.Itoa(total),
		"ZORILLA_DONE=" + strconv.Itoa(done),
		"ZORILLA_FAILED=" + strconv.Itoa(failed),
	}
}

// cappedOutput holds the first [maxOnEndOutput] bytes that are written to it.
type cappedOutput []byte

func (c *cappedOutput) Write(p []byte) (int, error) {
	*c = append(*c, p[:min(len(p), maxOnEndOutput-len(*c))]...)
	return len(p), nil
}
