package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Every command that acts on remote machines handles signals as follows:
//
//	SIGINT, SIGTERM  stop gracefully
//	SIGHUP           the terminal was closed; continue, unless the job is reading a pipe
//	SIGPIPE          the output has no reader; only the write fails
//	SIGQUIT          exit at once, without cleaning up
//
// A shutdown sends SIGTERM too, and must not cancel a run that can continue at its sites. The launcher of such a run
// exits on SIGTERM if it is detached or has lost its terminal, and "zorilla attach" takes the run over.
//
// SIGHUP and SIGPIPE are caught, not ignored, because child processes inherit ignored signals. If SIGHUP
// was already ignored at startup (nohup), it remains ignored, for child processes too.
//
// On Windows, Ctrl-C and Ctrl-Break arrive as SIGINT. SIGTERM means that the console is closing, or that the user is
// logging out, and Windows kills the process a few seconds later. A stop would be cut off halfway, so
// a launcher always exits on it.

// exitTimeout limits the time for printing the last message before an immediate exit, because output to
// the terminal may be blocked.
const exitTimeout = time.Second

// sameInterrupt is the time within which signals count as one. The timeout command signals both its child
// and its process group, and wrapper scripts forward signals that the terminal has already sent.
const sameInterrupt = 100 * time.Millisecond

// hangUpDelay is how long SIGTERM waits for the loss of the terminal, before it stops a run that could continue. A
// shutdown may signal the launcher before it closes the terminal. See TestSIGTERM.
const hangUpDelay = time.Second

// canContinue reports whether the sites would continue a run, or a job of a session, if its launcher exited now.
func canContinue(run string) bool {
	state, err := openState()
	if err != nil || run == "" {
		return false
	}
	info, err := state.Run(run)
	return err == nil && record.CanContinue(info)
}

// detachedSignals handles the signals of a background process that holds a run or a session.
type detachedSignals struct {
	signals chan os.Signal
	run     atomic.Value // a string; the name of the run, once it has one
}

// watch returns a context that is cancelled by the signals that stop the run. If SIGTERM finds a run that can continue,
// watch calls exit instead.
func (d *detachedSignals) watch(ctx context.Context, canContinue func(run string) bool, exit func(status int)) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		select {
		case sig := <-d.signals:
			run, _ := d.run.Load().(string)
			if sig == syscall.SIGTERM && (runtime.GOOS == "windows" || canContinue(run)) {
				exit(record.ExitInterrupted)
			}
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// listenDetached starts to listen for signals. The context is cancelled by a signal that stops the run. The function
// restores the default signal handling.
func listenDetached(ctx context.Context) (*detachedSignals, context.Context, func()) {
	d := &detachedSignals{signals: make(chan os.Signal, 1)}
	signal.Notify(d.signals, os.Interrupt, syscall.SIGTERM)
	ctx, cancel := d.watch(ctx, canContinue, os.Exit)
	return d, ctx, func() {
		signal.Stop(d.signals)
		cancel()
	}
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
	c.Before = func(ctx context.Context, _ *cli.Command) (context.Context, error) {
		quit := make(chan os.Signal, 1)
		signal.Notify(quit, syscall.SIGQUIT)
		go func() {
			<-quit
			os.Exit(record.ExitInterrupted)
		}()
		return ctx, nil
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
// second kills the workers, and the third exits this program.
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

	readsPipe bool      // the job's standard input is a pipe
	pipeEnded time.Time // zero while that pipe is open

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
	st.wg.Go(func() { st.watch(canContinue, func(message string) { exitNow(s, a, message) }) })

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

// watch handles signals until the stopper is closed. It calls exit to end this program without a cleanup.
func (st *stopper) watch(canContinue func(run string) bool, exit func(message string)) {
	var terminated <-chan time.Time // not nil while SIGTERM waits for the loss of the terminal
	for {
		select {
		case sig := <-st.signals:
			switch {
			case sig == syscall.SIGHUP && st.mayHaveCutPipe(time.Now()):
				terminated = nil
				st.interrupt(time.Now())
			case sig == syscall.SIGHUP:
				st.hangUp()
			case sig == syscall.SIGQUIT, sig == syscall.SIGTERM && runtime.GOOS == "windows":
				exit(st.exitMessage())
			case sig == syscall.SIGTERM && canContinue(st.activeRun()):
				terminated = time.After(hangUpDelay)
			case sig == syscall.SIGTERM, sig == os.Interrupt:
				terminated = nil
				st.interrupt(time.Now())
			}
		case <-terminated:
			if !st.lostTerminal() {
				terminated = nil
				st.interrupt(time.Now())
			}
		case <-st.done:
			return
		}

		if terminated != nil && st.lostTerminal() {
			exit(exitedWhileJobContinues(st.activeRun()))
		}
	}
}

// activeRun returns the name of the run that a signal would stop. It is empty if the run is being stopped already, or
// if signals only detach from it.
func (st *stopper) activeRun() string {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.count > 0 || st.detach != nil {
		return ""
	}
	return st.run
}

// lostTerminal reports whether the terminal was closed. Under nohup, no signal announces that.
func (st *stopper) lostTerminal() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.closed || (st.terminal && !terminal.HaveTerminal())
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
		st.printf("stopping the workers; press Ctrl-C again to skip the grace period of %v, and discard the files of unfinished work", wire.GracePeriod)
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
		return exitedWhileJobContinues(st.run)
	}
	return exitedWithoutCleanup("zorilla gc " + st.run)
}

// exitedWhileJobContinues returns the message for an exit that leaves a run to its sites.
func exitedWhileJobContinues(run string) string {
	return hint.Add("exiting; the job continues at its sites", "download its results with zorilla attach "+run)
}

// exitedWithoutCleanup returns the message for an immediate exit, with the command that cleans up.
func exitedWithoutCleanup(command string) string {
	return hint.Add("exiting without cleaning up the sites", "clean up with "+command)
}

// expectPipe records that the job's standard input is a pipe.
func (st *stopper) expectPipe() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.readsPipe = true
}

// endPipe records that the launcher has read the end of that pipe.
func (st *stopper) endPipe(now time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.pipeEnded = now
}

// mayHaveCutPipe reports whether a hangup must stop the run. It also kills the writer of an open pipe, and the worker
// would take a part of its input for the whole. The end of the pipe may be noticed just before the signal.
func (st *stopper) mayHaveCutPipe(now time.Time) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	wasOpen := st.pipeEnded.IsZero() || now.Sub(st.pipeEnded) < sameInterrupt
	isStopping := st.count > 0
	return st.readsPipe && wasOpen && !isStopping
}

// hangUp records that the terminal was closed. The run continues.
func (st *stopper) hangUp() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return // both the shell and the kernel may send SIGHUP
	}
	st.closed = true
	if st.run != "" && st.count == 0 {
		st.printf("%s", hint.Add("the terminal was closed, but the run continues", "follow it with zorilla attach "+st.run))
	}
}

// outputClosed stops the run because its output no longer has a reader, unless the cause is a closed
// terminal.
func (st *stopper) outputClosed() {
	if st.lostTerminal() {
		return
	}

	st.mu.Lock()
	defer st.mu.Unlock()
	if st.count > 0 {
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
