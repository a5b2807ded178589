package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher"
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

// leavePatience is the timeout for printing the last message before an immediate exit. Output to the
// terminal may be blocked.
const leavePatience = time.Second

// sameInterrupt is the time within which signals count as one. The command timeout signals both its
// child and its process group, and wrappers pass on what the terminal has sent to all.
const sameInterrupt = 100 * time.Millisecond

// listen relays the handled signals to c. It leaves SIGHUP alone if that is ignored.
func listen(c chan os.Signal) {
	signal.Notify(c, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(c, syscall.SIGHUP)
	}
}

// interruptible returns a context that is cancelled by SIGINT or SIGTERM, and a function that restores the
// default signal handling. On SIGQUIT it prints the message left and exits.
func interruptible(ctx context.Context, s *terminal.Screen, a *terminal.Asker, left string) (context.Context, func()) {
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
					leave(s, a, left)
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

// quits makes SIGQUIT exit the command c without any message.
func quits(c *cli.Command) *cli.Command {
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

// leave prints text, restores the terminal and exits at once.
func leave(s *terminal.Screen, a *terminal.Asker, text string) {
	said := make(chan struct{})
	go func() {
		defer close(said)
		a.Close()
		s.Printf("%s", text)
		s.Close()
	}()
	select {
	case <-said:
	case <-time.After(leavePatience):
	}
	os.Exit(record.ExitInterrupted)
}

// stopper turns signals into an early end of the run: the first one stops it
// gracefully, the second one at once, the third one ends this program.
type stopper struct {
	graceful, now chan struct{}
	screen        *terminal.Screen
	asker         *terminal.Asker
	signals       chan os.Signal
	words         chan func() // pending output; a separate goroutine writes it, as the terminal may block
	done          chan struct{}
	wg            sync.WaitGroup

	mu     sync.Mutex
	count  int
	last   time.Time // time of the last interrupt that counted
	run    string    // the run's name, once it has one
	closed bool      // the terminal was closed
	detach func()    // set by detaches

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
		words:    make(chan func(), 8),
		done:     make(chan struct{}),
		terminal: terminal.HaveTerminal(),
	}
	listen(st.signals)
	st.wg.Go(func() {
		for {
			select {
			case sig := <-st.signals:
				switch sig {
				case syscall.SIGHUP:
					st.hangUp()
				case syscall.SIGQUIT:
					leave(s, a, st.left())
				case os.Interrupt, syscall.SIGTERM:
					st.interrupt(time.Now())
				}
			case <-st.done:
				return
			}
		}
	})
	st.wg.Go(func() {
		for {
			select {
			case f := <-st.words:
				f()
			case <-st.done:
				for len(st.words) > 0 {
					(<-st.words)()
				}
				return
			}
		}
	})
	return st
}

// stopper returns the channels that the signals close.
func (st *stopper) stopper() launcher.Stopper {
	return launcher.Stopper{Graceful: st.graceful, Now: st.now}
}

// detaches returns a context that signals cancel. From then on, signals do not stop the run.
func (st *stopper) detaches(ctx context.Context) context.Context {
	st.mu.Lock()
	defer st.mu.Unlock()
	ctx, st.detach = context.WithCancel(ctx)
	return ctx
}

// began records the run that a signal stops.
func (st *stopper) began(run string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.run = run
}

// say queues a line for the terminal without blocking. It drops the line if the queue is full.
func (st *stopper) say(format string, args ...any) {
	select {
	case st.words <- func() { st.screen.Printf(format, args...) }:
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
		st.words <- st.asker.Close
		st.say("stopping the workers; interrupt again to only clean up")
	case 2:
		close(st.now)
		st.say("cleaning up; interrupt again to leave at once")
	case 3:
		go leave(st.screen, st.asker, st.leftLocked())
	}
}

// left returns the advice to print when the program exits at once.
func (st *stopper) left() string {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.leftLocked()
}

func (st *stopper) leftLocked() string {
	if st.run == "" {
		return "left at once; nothing was made yet"
	}
	if st.detach != nil {
		return fmt.Sprintf("left at once; the sites go on, and \"zorilla attach %s\" brings the results", st.run)
	}
	return fmt.Sprintf("left at once, without cleaning up; remove what is left with: zorilla gc %s", st.run)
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
		st.say("the terminal was closed; the run goes on, and \"zorilla attach %s\" follows it", st.run)
	}
}

// gone stops the run because the output no longer has a reader, unless the cause is a closed terminal.
func (st *stopper) gone() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.count > 0 || st.closed || st.terminal && !terminal.HaveTerminal() {
		return
	}
	if st.detach != nil {
		st.detach()
		return
	}
	st.count++
	close(st.graceful)
	st.say("nobody reads the output any more; stopping the workers")
}

// close restores the default signal handling.
func (st *stopper) close() {
	signal.Stop(st.signals)
	close(st.done)
	st.wg.Wait()
}
