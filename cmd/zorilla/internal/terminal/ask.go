package terminal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/term"
)

// ErrNoTerminal is returned by [Asker.Ask] if there is no terminal to prompt on.
var ErrNoTerminal = errors.New("there is no terminal for the prompt")

// errCancelled is returned when a prompt is cancelled before the user answers.
var errCancelled = errors.New("the prompt was cancelled")

// Asker prompts the user on the terminal, one question at a time. It hides the live view during a prompt.
type Asker struct {
	screen   *Screen
	open     func() (in, out *os.File, err error) // opens the terminal
	turn     chan struct{}                        // semaphore, held during a prompt
	lifetime context.Context                      // cancelled by Close
	end      context.CancelFunc
}

// NewAsker returns an Asker that hides the live view of s during prompts.
func NewAsker(s *Screen) *Asker {
	a := &Asker{screen: s, open: openTerminal, turn: make(chan struct{}, 1)}
	a.lifetime, a.end = context.WithCancel(context.Background())
	return a
}

// Ask prompts the user and returns the answer. It implements [gat.Asker]. Cancelling ctx cancels the
// prompt.
func (a *Asker) Ask(ctx context.Context, site, question string, secret bool) (string, error) {
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		return "", errCancelled
	}
	defer func() { <-a.turn }()

	if a.lifetime.Err() != nil {
		return "", ErrNoTerminal
	}

	// Close cancels only the current prompt. Those that wait for their turn then fail above.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.lifetime, cancel)()

	in, out, err := a.open()
	if err != nil {
		return "", ErrNoTerminal
	}
	defer out.Close()
	if !term.IsTerminal(int(in.Fd())) {
		in.Close()
		return "", ErrNoTerminal
	}

	a.screen.pause()
	defer a.screen.resume()
	if site != "" {
		question = "site " + site + ": " + question
	}
	fmt.Fprintf(out, "%s ", strings.TrimRight(question, " "))

	text, err := readAnswer(ctx, in, out, secret)
	if ctx.Err() != nil && err != nil {
		fmt.Fprintln(out)
		return "", errCancelled
	}
	return strings.TrimRight(text, "\r\n"), err
}

// Close cancels the current prompt and makes later calls of Ask fail.
func (a *Asker) Close() {
	a.end()
	a.turn <- struct{}{} // wait until the prompt has restored the terminal
	<-a.turn
}

// openTerminal opens the controlling terminal, even if standard input and output are redirected.
func openTerminal() (in, out *os.File, err error) {
	inName := "/dev/tty"
	outName := "/dev/tty"
	if runtime.GOOS == "windows" {
		inName = "CONIN$"
		outName = "CONOUT$"
	}
	if in, err = os.OpenFile(inName, os.O_RDWR, 0); err != nil {
		return nil, nil, err
	}
	if out, err = os.OpenFile(outName, os.O_WRONLY, 0); err != nil {
		in.Close()
		return nil, nil, err
	}
	return in, out, nil
}

// HaveTerminal reports whether the process has a controlling terminal, even if standard input and output
// are redirected.
func HaveTerminal() bool {
	in, out, err := openTerminal()
	if err == nil {
		in.Close()
		out.Close()
	}
	return err == nil
}
