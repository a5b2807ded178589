//go:build unix

package hub

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestRunScript(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, text string, args ...string) (string, error) {
		t.Parallel()
		return runScript(t.Context(), system.Real{}, text, args)
	}
	t.Run("arguments", func(t *testing.T) {
		if out, err := run(t, `printf '<%s>' "$@"`, "-x", "a b"); out != "<-x><a b>" || err != nil {
			t.Errorf("got %q, %v", out, err)
		}
	})
	t.Run("failure", func(t *testing.T) {
		out, err := run(t, "echo some; echo from-stderr >&2; exit 3")
		exit, ok := errors.AsType[*exec.ExitError](err)
		if out != "some\n" || !ok || exit.ExitCode() != 3 || !strings.Contains(err.Error(), "from-stderr") {
			t.Errorf("got %q, %v; want the output, status 3 and the script's stderr", out, err)
		}
	})
	t.Run("syntax error", func(t *testing.T) {
		if out, err := run(t, "if"); out != "" || err == nil {
			t.Errorf("got %q, %v", out, err)
		}
	})
	t.Run("too much output", func(t *testing.T) {
		if out, err := run(t, "head -c 300000 /dev/zero"); len(out) != maxScriptOutput || !errors.Is(err, errTooMuchOutput) {
			t.Errorf("got %d bytes, %v", len(out), err)
		}
	})
	t.Run("background process", func(t *testing.T) {
		if out, err := run(t, "sleep 10 & echo x"); out != "x\n" || !errors.Is(err, exec.ErrWaitDelay) {
			t.Errorf("got %q, %v", out, err)
		}
	})
}

// Cancellation also kills a descendant that ignores SIGTERM.
func TestRunScriptCancelled(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := runScript(ctx, system.Real{}, `(trap '' TERM; exec sleep 100 >"$1") & wait`, []string{fifo})
		result <- err
	}()
	held, err := os.Open(fifo) // returns when the descendant has opened the other end
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	cancel()
	if err := <-result; err == nil {
		t.Error("a cancelled script succeeded")
	}
	_ = held.SetReadDeadline(time.Now().Add(30 * time.Second)) // not every system supports it
	if _, err := io.ReadAll(held); err != nil {
		t.Errorf("the descendant still runs: %v", err)
	}
}
