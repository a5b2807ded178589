package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Every command that acts on remote machines handles signals as follows:
//
//	SIGINT, SIGTERM  stop gracefully
//	SIGHUP           the terminal was closed; continue
//	SIGPIPE          the output has no reader; only the write fails
//	SIGQUIT          exit at once, without cleaning up
//
// SIGHUP and SIGPIPE are caught, not ignored, because child processes inherit ignored signals. If SIGHUP
// was already ignored at startup (nohup), it remains ignored, for child processes too.
//
// On Windows, Ctrl-C and Ctrl-Break arrive as SIGINT. SIGTERM means that the console is closing, or that the user is
// logging out, and Windows kills the process a few seconds later. See [stopsRun].

// exitTimeout limits the time for printing the last message before an immediate exit, because output to
// the terminal may be blocked.
const exitTimeout = time.Second

// sameInterrupt is the time within which signals count as one. The timeout command signals both its child
// and its process group, and wrapper scripts forward signals that the terminal has already sent.
const sameInterrupt = 100 * time.Millisecond

// stopsRun returns the signals that stop a run. On Windows they do not include SIGTERM. The run must survive
// a closed terminal, which it can do only at its sites, and a stop would be cut off halfway.
func stopsRun() []os.Signal {
	if runtime.GOOS == "windows" {
		return []os.Signal{os.Interrupt}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM}
}

// listen relays the handled signals to c. It omits SIGHUP if that signal is ignored.
func listen(c chan os.Signal) {
	signal.Notify(c, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(c, syscall.SIGHUP)
	}
}

// interruptible returns a context that is cancelled by SIGINT or SIGTERM, and a function that restores the
// default signal handling. On SIGQUIT it prints quitMessage and exits.
func interruptible(ctx context.Context, s *terminal.Screen, a *terminal.Asker, quitMessage string) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	signals := make(chan os.Signal, 4)
	listen(signals)

	done := make(chan struct{})
	go func() {
		for {
			select {
			case sig := <-signals:
				switch sig {
				case os.Interrupt, syscall.SIGTERM:
					cancel()
				case syscall.SIGQUIT:
					exitNow(s, a, quitMessage)
				}
			case <-done:
				return
			}
		}
	}()

	return ctx, func() {
		signal.Stop(signals)
		close(done)
		cancel()
	}
}

// exitOnQuit makes SIGQUIT exit the command c without any message.
func exitOnQuit(c *cli.Command) *cli.Command {
	c.Before = func(*cli.Context) error {
		quit := make(chan os.Signal, 1)
		signal.Notify(quit, syscall.SIGQUIT)
		go func() {
			<-quit
			os.Exit(record.ExitInterrupted)
		}()
		return nil
	}
	return c
}

// exitNow prints text, restores the terminal and exits immediately.
func exitNow(s *terminal.Screen, a *terminal.Asker, text string) {
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		a.Close()
		s.Printf("%s", text)
		s.Close()
	}()
	select {
	case <-printed:
	case <-time.After(exitTimeout):
	}
	os.Exit(record.ExitInterrupted)
}

// A stopper turns signals into an early end of the run. The first signal stops the run gracefully, the
// second skips the collection of files, and the third exits this program.
type stopper struct {
	graceful, now chan struct{}
	screen        *terminal.Screen
	asker         *terminal.Asker
	signals       chan os.Signal
	pending       chan func() // pending output; a separate goroutine writes it, as the terminal may block
	done          chan struct{}
	wg            sync.WaitGroup

	mu     sync.Mutex
	count  int
	last   time.Time // time of the last interrupt that counted
	run    string    // the run's name, once it has one
	closed bool      // the terminal was closed
	detach func()    // if set, an interrupt calls it instead of stopping the run; see detachOnSignal

	terminal bool // there was a terminal at the start
}

// interrupts starts to listen for signals. The first interrupt also cancels any pending prompt.
func interrupts(s *terminal.Screen, a *terminal.Asker) *stopper {
	st := &stopper{
		graceful: make(chan struct{}),
		now:      make(chan struct{}),
		screen:   s,
		asker:    a,
		signals:  make(chan os.Signal, 4),
		pending:  make(chan func(), 8),
		done:     make(chan struct{}),
		terminal: terminal.HaveTerminal(),
	}

	listen(st.signals)
	st.wg.Go(func() {
		for {
			select {
			case sig := <-st.signals:
				switch {
				case slices.Contains(stopsRun(), sig):
					st.interrupt(time.Now())
				case sig == syscall.SIGHUP:
					st.hangUp()
				case sig == syscall.SIGQUIT, sig == syscall.SIGTERM:
					exitNow(s, a, st.exitMessage())
				}
			case <-st.done:
				return
			}
		}
	})

	st.wg.Go(func() {
		for {
			select {
			case f := <-st.pending:
				f()
			case <-st.done:
				for len(st.pending) > 0 {
					(<-st.pending)()
				}
				return
			}
		}
	})

	return st
}

// stopper returns the channels that are closed by the first interrupt (Graceful) and by the second (Now).
func (st *stopper) stopper() frontend.Stopper {
	return frontend.Stopper{Graceful: st.graceful, Now: st.now}
}

// detachOnSignal returns a context that is cancelled by SIGINT or SIGTERM. After this call, those signals
// no longer stop the run, which continues at its sites.
func (st *stopper) detachOnSignal(ctx context.Context) context.Context {
	st.mu.Lock()
	defer st.mu.Unlock()
	ctx, st.detach = context.WithCancel(ctx)
	return ctx
}

// setRun records the name of the run that a signal stops.
func (st *stopper) setRun(run string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.run = run
}

// printf queues a line for the terminal without blocking. It drops the line if the queue is full.
func (st *stopper) printf(format string, args ...any) {
	select {
	case st.pending <- func() { st.screen.Printf(format, args...) }:
	default:
	}
}

func (st *stopper) interrupt(now time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if now.Sub(st.last) < sameInterrupt {
		return
	}
	st.last = now

	if st.detach != nil {
		st.detach()
		return
	}

	st.count++
	switch st.count {
	case 1:
		close(st.graceful)
		st.pending <- st.asker.Close
		st.printf("stopping the workers; press Ctrl-C again to skip collecting their files")
	case 2:
		close(st.now)
		st.printf("cleaning up; press Ctrl-C again to exit immediately")
	case 3:
		go exitNow(st.screen, st.asker, st.exitMessageLocked())
	}
}

// exitMessage returns the message to print when the program exits immediately.
func (st *stopper) exitMessage() string {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.exitMessageLocked()
}

func (st *stopper) exitMessageLocked() string {
	if st.run == "" {
		return "exiting; nothing was started yet"
	}
	if st.detach != nil {
		return hint.Add("exiting; the job continues at its sites", "download its results with zorilla attach "+st.run)
	}
	return exitedWithoutCleanup("zorilla gc " + st.run)
}

// exitedWithoutCleanup returns the message for an immediate exit, with the command that cleans up.
func exitedWithoutCleanup(command string) string {
	return hint.Add("exiting without cleaning up the sites", "clean up with "+command)
}

// hangUp records that the terminal was closed. The run continues.
func (st *stopper) hangUp() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return // both the shell and the kernel may send SIGHUP
	}
	st.closed = true
	if st.run != "" {
		st.printf("%s", hint.Add("the terminal was closed, but the run continues", "follow it with zorilla attach "+st.run))
	}
}

// outputClosed stops the run because its output no longer has a reader, unless the cause is a closed
// terminal.
func (st *stopper) outputClosed() {
	st.mu.Lock()
	defer st.mu.Unlock()

	if st.count > 0 || st.closed {
		return
	}
	if st.terminal && !terminal.HaveTerminal() {
		return
	}

	if st.detach != nil {
		st.detach()
		return
	}

	st.count++
	close(st.graceful)
	st.printf("standard output was closed; stopping the workers")
}

// close restores the default signal handling.
func (st *stopper) close() {
	signal.Stop(st.signals)
	close(st.done)
	st.wg.Wait()
}
