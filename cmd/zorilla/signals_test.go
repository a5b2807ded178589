package main

import (
	"os"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// The timeout command sends its signal twice. That must not skip the collection of results.
func TestSimultaneousSignalsCountAsOne(t *testing.T) {
	st := &stopper{graceful: make(chan struct{}), now: make(chan struct{}), pending: make(chan func(), 8)}
	first := time.Now()
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{0, 1}, {time.Millisecond, 1}, {time.Second, 2}} {
		if st.interrupt(first.Add(c.after)); st.count != c.want {
			t.Errorf("after %v: %d interrupts, want %d", c.after, st.count, c.want)
		}
	}
}

// A shutdown closes the terminal and sends SIGTERM, in either order. That must not stop a run that can continue.
func TestSIGTERM(t *testing.T) {
	skip.UnlessUnix(t, "SIGTERM always ends a launcher on Windows")
	const term, hup = syscall.SIGTERM, syscall.SIGHUP
	for name, c := range map[string]struct {
		signals   []os.Signal
		continues bool
		wantExit  bool
	}{
		"in the foreground":    {[]os.Signal{term}, true, false},
		"after the hangup":     {[]os.Signal{hup, term}, true, true},
		"before the hangup":    {[]os.Signal{term, hup}, true, true},
		"cannot continue":      {[]os.Signal{hup, term}, false, false},
		"Ctrl-C":               {[]os.Signal{hup, os.Interrupt}, true, false},
		"while the run stops":  {[]os.Signal{hup, os.Interrupt, term}, true, false},
		"followed by a Ctrl-C": {[]os.Signal{term, os.Interrupt}, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			st := &stopper{
				graceful: make(chan struct{}),
				now:      make(chan struct{}),
				signals:  make(chan os.Signal),
				pending:  make(chan func(), 8),
				done:     make(chan struct{}),
				run:      "run",
			}
			exited := false
			st.wg.Go(func() {
				st.watch(func(run string) bool { return run == "run" && c.continues }, func(string) {
					exited = true
					runtime.Goexit()
				})
			})

			for _, sig := range c.signals {
				st.signals <- sig
			}
			<-time.After(2 * hangUpDelay)
			close(st.done)
			st.wg.Wait()

			wantCount := 1
			if c.wantExit {
				wantCount = 0
			}
			if exited != c.wantExit || st.count != wantCount {
				t.Errorf("%s: exited = %v after %d interrupts, want %v after %d", name, exited, st.count, c.wantExit, wantCount)
			}
		})
	}
}

// A hangup kills the writer of a pipe, which must not look like the end of the input.
func TestHangUpWhileReadingPipe(t *testing.T) {
	for name, c := range map[string]struct {
		readsPipe bool
		endedAgo  time.Duration // zero if the pipe is open
		wantCount int
	}{
		"no pipe":    {false, 0, 0},
		"open":       {true, 0, 1},
		"just ended": {true, time.Millisecond, 1},
		"ended":      {true, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			st := &stopper{
				graceful: make(chan struct{}),
				signals:  make(chan os.Signal),
				pending:  make(chan func(), 8),
				done:     make(chan struct{}),
			}
			if c.readsPipe {
				st.expectPipe()
			}
			if c.endedAgo > 0 {
				st.endPipe(time.Now().Add(-c.endedAgo))
			}
			st.wg.Go(func() { st.watch(nil, nil) })

			st.signals <- syscall.SIGHUP
			<-time.After(time.Second)
			st.signals <- syscall.SIGHUP // both the shell and the kernel may send one
			close(st.done)
			st.wg.Wait()
			if st.count != c.wantCount {
				t.Errorf("%s: %d interrupts, want %d", name, st.count, c.wantCount)
			}
		})
	}
}

func TestSignalsInBackground(t *testing.T) {
	skip.UnlessUnix(t, "SIGTERM always ends a launcher on Windows")
	for _, c := range []struct {
		signal   os.Signal
		run      string
		wantExit bool
	}{{syscall.SIGTERM, "remote", true}, {syscall.SIGTERM, "local", false}, {os.Interrupt, "remote", false}} {
		d := &detachedSignals{signals: make(chan os.Signal)}
		d.run.Store(c.run)
		exited := false
		stopped, cancel := d.watch(t.Context(), func(run string) bool { return run == "remote" }, func(int) { exited = true })

		d.signals <- c.signal
		<-stopped.Done()
		cancel()
		if exited != c.wantExit {
			t.Errorf("%v for a %s run: exited = %v, want %v", c.signal, c.run, exited, c.wantExit)
		}
	}
}
