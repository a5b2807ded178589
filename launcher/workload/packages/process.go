package packages

import (
	"context"
	"os/exec"
	"strings"
	"time"
)

// newCommand returns a command that runs in dir. After ctx is done, it waits at most a second for children of the
// program that still hold its output open.
func newCommand(ctx context.Context, dir, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	return cmd
}

// queryTimeout is the timeout for [queryProgram].
const queryTimeout = 30 * time.Second

// queryProgram runs a program that only prints a setting or a version, and returns its standard output without
// surrounding white space.
func queryProgram(ctx context.Context, dir, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := newCommand(ctx, dir, program, args...).Output()
	return strings.TrimSpace(string(out)), err
}
