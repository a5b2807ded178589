package hub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Limits of one scheduler command.
const (
	scriptTimeout   = liveness.DefaultTimeout // long, because a submission that is interrupted may leave unknown jobs
	maxScriptOutput = 256 << 10               // bytes
)

var errTooMuchOutput = errors.New("the scheduler command printed too much output")

// runScript runs a script with /bin/sh and returns its standard output. It kills the script and its
// descendants after scriptTimeout, or when ctx ends.
func runScript(ctx context.Context, sys system.Processes, text string, args []string) (string, error) {
	ctx, stop := context.WithTimeout(ctx, scriptTimeout)
	defer stop()

	stdout := &limitedBuffer{limit: maxScriptOutput}
	stderr := &limitedBuffer{limit: wire.MaxReason / 2}
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-s", "--"}, args...)...)
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(text)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.WaitDelay = time.Second
	cancelAsGroup(cmd)

	err := sys.Run(cmd)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("the scheduler command timed out after %v", scriptTimeout)
	}
	if message := bytes.TrimSpace(stderr.data); err != nil && len(message) > 0 {
		err = fmt.Errorf("%w: %s", err, message)
	}
	if err == nil && stdout.truncated {
		err = errTooMuchOutput
	}
	return string(stdout.data), err
}

// A limitedBuffer stores the first bytes that are written to it, and discards the rest.
type limitedBuffer struct {
	data      []byte
	limit     int
	truncated bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	n := min(len(p), b.limit-len(b.data))
	b.truncated = b.truncated || n < len(p)
	b.data = append(b.data, p[:n]...)
	return len(p), nil
}
