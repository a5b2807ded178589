package testbed

import (
	"context"
	"os"
	"os/exec"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// scriptTimeout is the timeout of [Host.Run].
const scriptTimeout = 5 * time.Minute

// Run runs a script on the host as root with bash -e, and returns its standard output. It fails the test if the
// script fails.
func (h *Host) Run(t testing.TB, script string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	out, err := h.Exec(ctx, append([]string{"bash", "-ec", script, "bash"}, args...)...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// Await runs a script as [Host.Run] does, twice a second until it succeeds. It fails the test after the timeout
// within, which is longer on a busy machine.
func (h *Host) Await(t testing.TB, within time.Duration, script string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), load.Stretch(within))
	defer cancel()
	var last error
	err := poll(ctx, 500*time.Millisecond, func() (bool, error) {
		_, err := h.Exec(ctx, append([]string{"bash", "-ec", script, "bash"}, args...)...)
		if ctx.Err() == nil {
			last = err
		}
		return err == nil, nil
	})
	if err != nil {
		t.Fatalf("wait for %q on %s: %v; last error: %v", script, h.Name, err, last)
	}
}

// Daemon starts a program that stays in the foreground, as user. Its output is appended to /var/log/NAME.out on the
// host, where NAME is the program's base name. If the test fails, the end of that file is logged.
//
// The program runs until the host stops or stop is called. stop kills the program, but not its child processes,
// and waits for it to exit.
func (h *Host) Daemon(t testing.TB, user string, argv ...string) (stop func()) {
	t.Helper()
	var log *os.File
	err := h.inside(func() (err error) {
		log, err = os.OpenFile("/var/log/"+path.Base(argv[0])+".out", os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
		return err
	})
	if err != nil {
		t.Fatalf("start %s on %s: %v", argv[0], h.Name, err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s on %s:\n%s", argv[0], h.Name, tail(log, 4096))
		}
		log.Close()
	})
	cmd := exec.Command("/usr/bin/env", append([]string{"--"}, argv...)...)
	cmd.Stdout = log
	cmd.Stderr = log
	if err := h.Start(user, cmd); err != nil {
		t.Fatal(err)
	}
	// A host cannot stop until this process has waited for its children there.
	var exited sync.WaitGroup
	exited.Go(func() { _ = cmd.Wait() })
	return func() {
		_ = cmd.Process.Kill()
		exited.Wait()
	}
}

// Baseline makes the host's present files, processes and sockets not count as leftovers. Call it when the host's
// daemons are ready. A daemon that runs as alice or bob must keep the files that it changes later outside the
// directories that [Host.Leftovers] checks, for example in /var/lib.
func (h *Host) Baseline(t testing.TB) {
	t.Helper()
	if err := h.takeBaseline(); err != nil {
		t.Fatalf("record the baseline of %s: %v", h.Name, err)
	}
	h.mu.Lock()
	h.resident = nil
	h.mu.Unlock()
	resident, err := h.Leftovers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.resident = resident
}
