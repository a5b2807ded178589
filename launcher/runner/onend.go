package runner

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

// This file runs the command of --on-end when a run has ended.
//
// The command may hold a token. So it is kept in one file of the run's state directory, with mode
// 0600, and the shell reads it from there: it is in no record, no report and no list of
// processes. Whoever renames that file runs it, so it runs once. What it is told of the run are
// numbers and our own words, never a text from a site.

// The names of the file before the command has been started, and after.
const (
	dueName   = "on-end" + scriptEnding
	takenName = "on-end-taken" + scriptEnding
)

// onEndTimeout is how long the command may take.
const onEndTimeout = 10 * time.Minute

// maxOutput is how much of what the command prints is shown.
const maxOutput = 64 << 10

// SaveOnEnd writes the command into the state directory of a run.
func SaveOnEnd(state, command string) error {
	return os.WriteFile(filepath.Join(state, dueName), []byte(command+"\n"), 0o600)
}

// InheritOnEnd moves the command of an earlier run, if it has one, to the run that does its rest.
func InheritOnEnd(state, earlier string) error {
	for _, name := range []string{dueName, takenName} {
		if err := os.Rename(filepath.Join(earlier, name), filepath.Join(state, dueName)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// End is how a run has ended.
type End struct {
	Run     string
	Dir     string // where it was started
	Out     string
	Outcome string
	Exit    int
	Took    time.Duration

	Sweep               bool
	Total, Done, Failed int // tasks of a sweep, else workers
}

func (e End) environ() []string {
	return []string{
		"ZORILLA_RUN=" + e.Run,
		"ZORILLA_OUT=" + e.Out,
		"ZORILLA_OUTCOME=" + e.Outcome,
		"ZORILLA_EXIT=" + strconv.Itoa(e.Exit),
		"ZORILLA_SECONDS=" + strconv.Itoa(int(e.Took.Seconds())),
		"ZORILLA_TOTAL=" + strconv.Itoa(e.Total),
		"ZORILLA_DONE=" + strconv.Itoa(e.Done),
		"ZORILLA_FAILED=" + strconv.Itoa(e.Failed),
	}
}

// RunOnEnd runs the command that a state directory has, unless somebody has done that, and returns what
// it printed. The command does not depend on the terminal, which may be closed or stopped. Its file
// is removed, unless the run is a sweep with tasks to run again.
func RunOnEnd(ctx context.Context, state string, e End) (output []byte, err error) {
	file := filepath.Join(state, takenName)
	if err := os.Rename(filepath.Join(state, dueName), file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if !e.Sweep || e.Done == e.Total {
		defer os.Remove(file)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, onEndTimeout, fmt.Errorf("it took over %.0f minutes", onEndTimeout.Minutes()))
	defer cancel()
	cmd := shell(ctx, file)
	if _, err := os.Stat(e.Dir); err == nil {
		cmd.Dir = e.Dir
	}
	var printed capped
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Environ(), e.environ()...), &printed, &printed
	cmd.WaitDelay = time.Second // for what it has started in the background
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return printed, nil
	case ctx.Err() != nil:
		return printed, fmt.Errorf("it was stopped: %w", context.Cause(ctx))
	default:
		return printed, err
	}
}

// capped keeps the beginning of what is written to it.
type capped []byte

func (c *capped) Write(p []byte) (int, error) {
	*c = append(*c, p[:min(len(p), maxOutput-len(*c))]...)
	return len(p), nil
}
