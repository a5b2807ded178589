package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// waitTimeout limits each wait in a script.
const waitTimeout = 2 * time.Minute

// scriptTimeout returns the timeout of a whole script on an idle machine. It limits the built-in commands exec
// and wait, which testscript cannot time out one by one.
func scriptTimeout() time.Duration { return long.Amount(4*time.Minute, 12*time.Minute) }

// scriptDeadline returns a time just before testscript stops all scripts of t without any details, or zero if it never does.
// It reserves the last tenth of the test's time.
func scriptDeadline(t *testing.T) time.Time {
	deadline, ok := t.Deadline()
	if !ok {
		return time.Time{}
	}
	return deadline.Add(-time.Until(deadline)/10 - 3*time.Second)
}

// watchScript ends the processes of the script in the directory work after a timeout, so that the script fails
// at the line that hangs and the next script can run. Time counts more slowly while the machine is busy, but the script
// also ends at the deadline, unless that is zero. The report has the processes and their logs, and Go programs print
// their goroutines before they end.
//
// The function restart starts the timeout again, and stop ends the watch.
func watchScript(work string, timeout time.Duration, deadline time.Time, report func(format string, args ...any)) (restart, stop func()) {
	const interval = time.Second
	var restarted atomic.Bool
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		tick := time.Tick(interval)
		for left := timeout; ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}

			if left <= 0 {
				killLeftovers(work)
				continue
			}
			if restarted.Swap(false) {
				left = timeout
			}
			left -= time.Duration(float64(interval) / load.Factor())
			if !deadline.IsZero() {
				left = min(left, time.Until(deadline))
			}
			if left <= 0 {
				report("the script has not ended in time; its processes:\n%s\n%s", strings.Join(leftoverProcesses(work), "\n"), logTails(work))
				signalLeftovers(work, syscall.SIGABRT) // zorilla handles SIGQUIT
			}
		}
	})

	restart = func() { restarted.Store(true) }
	return restart, func() {
		cancel()
		watcher.Wait()
	}
}

// logTails returns the last lines of the launchers' events, and of the logs of hubs and pilots, below the directory work.
func logTails(work string) string {
	const tailLines = 30
	var b strings.Builder
	_ = filepath.WalkDir(work, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil //nolint:nilerr // the script may still remove files
		}
		if e.Name() == "events.jsonl" || strings.HasPrefix(e.Name(), "log-") {
			data, _ := os.ReadFile(path)
			lines := slices.Collect(strings.Lines(string(data)))
			fmt.Fprintf(&b, "-- %s --\n%s", path, strings.Join(lines[max(0, len(lines)-tailLines):], ""))
		}
		return nil
	})
	return b.String()
}

// restartKey is the key of a script's value that holds the function restart of [watchScript].
type restartKey struct{}

// restartTimeout starts the script's timeout again. A command that consists of many steps calls it after each.
func restartTimeout(ts *testscript.TestScript) { ts.Value(restartKey{}).(func())() }

// killLeftovers kills the local processes that a failed script has left running, such as a session.
func killLeftovers(work string) { signalLeftovers(work, os.Kill) }

func signalLeftovers(work string, signal os.Signal) {
	for _, line := range leftoverProcesses(work) {
		pid, err := strconv.Atoi(strings.Fields(line)[0])
		if err != nil {
			continue
		}
		if p, err := os.FindProcess(pid); err == nil {
			p.Signal(signal)
			p.Release()
		}
	}
}

// cmdUntil implements "until LINE", which waits until a shell command succeeds on this machine.
func cmdUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: until LINE")
	}
	poll(ts, func() bool { return ts.Exec("sh", "-c", args[0]) == nil })
}

// poll waits until met returns true, and fails the script after a timeout. The long suites get more time,
// because they wait for real leases to expire.
func poll(ts *testscript.TestScript, met func() bool) {
	timeout := long.Amount(waitTimeout, 8*time.Minute)
	late := load.After(timeout)
	for pause := 50 * time.Millisecond; !met(); pause = min(2*pause, time.Second) {
		select {
		case <-time.After(pause):
		case <-late:
			ts.Fatalf("the condition was not met within %v", timeout)
		}
	}
}

func TestWatchdogEndsHungScript(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "finds the script's processes in /proc")
	work := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "trap '' ABRT; sleep 120; echo survived")
	cmd.Dir = work
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+filepath.Join(work, ".state"))

	reports := 0
	_, stop := watchScript(work, time.Nanosecond, time.Time{}, func(string, ...any) { reports++ })
	_, err := cmd.Output()
	stop()
	if err == nil || reports != 1 {
		t.Errorf("the command ended with the error %v after %d reports, want an error and one report", err, reports)
	}
}

func TestWatchdogReportsLogsAtDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const line = "the last line\n"
		work := t.TempDir()
		if err := os.WriteFile(filepath.Join(work, "log-1"), []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}

		got := ""
		_, stop := watchScript(work, time.Hour, time.Now().Add(time.Second), func(format string, args ...any) { got += fmt.Sprintf(format, args...) })
		<-time.After(3 * time.Second)
		stop()
		if strings.Count(got, line) != 1 {
			t.Errorf("got the report %q, want one with %q", got, line)
		}
	})
}

func TestWatchdogSparesAdvancingScript(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		restart, stop := watchScript(t.TempDir(), 5*time.Second, time.Time{}, t.Errorf)
		defer stop()
		for range 100 {
			<-time.After(time.Second)
			restart()
		}
	})
}

// A script polls with the commands until and await, which have timeouts, and not with a shell loop.
func TestNoEndlessPolling(t *testing.T) {
	t.Parallel()
	loop := regexp.MustCompile(`(?m)^(\[\S+\] )*(! )?exec (ba)?sh .*\b(until|while)\b.*\bsleep\b.*`)
	err := filepath.WalkDir("testdata", func(path string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".txt" {
			return err
		}
		script, err := txtar.ParseFile(path)
		if err == nil && loop.Match(script.Comment) {
			t.Errorf("%s: this wait has no timeout; use until or await:\n%s", path, loop.Find(script.Comment))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
