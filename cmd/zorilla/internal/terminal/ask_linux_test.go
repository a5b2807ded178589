package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal/terminaltest"
)

// askOn returns an Asker that prompts on the terminal with the given path.
func askOn(name string) *Asker {
	s, _ := liveScreen()
	a := NewAsker(s)
	a.open = func() (in, out *os.File, err error) {
		if in, err = os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
			return nil, nil, err
		}
		out, err = os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
		return in, out, err
	}
	return a
}

type answer struct {
	text string
	err  error
}

func ask(ctx context.Context, a *Asker, question string, secret bool) chan answer {
	c := make(chan answer, 1)
	go func() {
		text, err := a.Ask(ctx, "das", question, secret)
		c <- answer{text, err}
	}()
	return c
}

func await(t *testing.T, c chan answer) answer {
	t.Helper()
	select {
	case a := <-c:
		return a
	case <-time.After(10 * time.Second):
		t.Fatal("no answer")
		panic("unreachable")
	}
}

func TestAsk(t *testing.T) {
	user, name := terminaltest.OpenPTY(t)
	shown := bufio.NewReader(user)
	a := askOn(name)
	for _, secret := range []bool{true, false} {
		c := ask(t.Context(), a, "passphrase of id_rsa:", secret)
		terminaltest.ReadUntil(t, shown, "das: passphrase of id_rsa: ")
		// The terminal echoes input until the Asker has turned echo off.
		terminaltest.WaitEcho(t, user, !secret)
		fmt.Fprintln(user, "open sesame")
		if got := await(t, c); got.text != "open sesame" || got.err != nil {
			t.Errorf("secret %v: got %q, %v", secret, got.text, got.err)
		}
		if output := terminaltest.ReadUntil(t, shown, "\n"); strings.Contains(output, "sesame") == secret {
			t.Errorf("secret %v: the terminal showed %q", secret, output)
		}
		terminaltest.WaitEcho(t, user, true)
	}
}

// A cancelled prompt restores the terminal.
func TestAskCancelled(t *testing.T) {
	user, name := terminaltest.OpenPTY(t)
	shown := bufio.NewReader(user)
	a := askOn(name)
	c := ask(t.Context(), a, "passphrase:", true)
	terminaltest.ReadUntil(t, shown, "passphrase: ")
	terminaltest.WaitEcho(t, user, false)
	a.Close()
	if got := await(t, c); got.err == nil {
		t.Errorf("got %q after Close", got.text)
	}
	terminaltest.WaitEcho(t, user, true)
	if _, err := a.Ask(t.Context(), "das", "more?", false); !errors.Is(err, ErrNoTerminal) {
		t.Errorf("a question after Close: %v", err)
	}
}

// A cancelled prompt does not consume the input for the next prompt.
func TestAskAfterCancel(t *testing.T) {
	user, name := terminaltest.OpenPTY(t)
	shown := bufio.NewReader(user)
	a := askOn(name)
	for _, secret := range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		first := ask(ctx, a, "code:", secret)
		terminaltest.ReadUntil(t, shown, "das: code: ")
		terminaltest.WaitEcho(t, user, !secret)
		second := ask(t.Context(), a, "another code:", true) // waits for its turn
		cancel()
		if got := await(t, first); !errors.Is(got.err, errCancelled) {
			t.Errorf("got %q, %v; want the prompt cancelled", got.text, got.err)
		}
		terminaltest.ReadUntil(t, shown, "das: another code: ")
		terminaltest.WaitEcho(t, user, false)
		fmt.Fprintln(user, "123456")
		if got := await(t, second); got.text != "123456" || got.err != nil {
			t.Errorf("got %q, %v", got.text, got.err)
		}
		terminaltest.WaitEcho(t, user, true)
	}
}

// A server's instructions are shown on separate lines before its prompt.
func TestAskLines(t *testing.T) {
	user, name := terminaltest.OpenPTY(t)
	shown := bufio.NewReader(user)
	c := ask(t.Context(), askOn(name), "me@head says:\n  | choose\n(me@head) Code:", false)
	if got, want := terminaltest.ReadUntil(t, shown, "Code: "), "das: me@head says:\r\n  | choose\r\n(me@head) Code: "; !strings.HasSuffix(got, want) {
		t.Errorf("shown %q, want %q", got, want)
	}
	fmt.Fprintln(user, "2")
	if got := await(t, c); got.text != "2" || got.err != nil {
		t.Errorf("got %q, %v", got.text, got.err)
	}
}

func TestAskWithoutTerminal(t *testing.T) {
	if _, err := askOn("/nonexistent").Ask(t.Context(), "das", "?", true); !errors.Is(err, ErrNoTerminal) {
		t.Errorf("without a terminal: %v", err)
	}
	null := askOn(os.DevNull)
	if _, err := null.Ask(t.Context(), "das", "?", true); !errors.Is(err, ErrNoTerminal) {
		t.Errorf("with a file that is not a terminal: %v", err)
	}
}
