package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func openState(t *testing.T) (dir string, state *record.State) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "state")
	state, err := record.OpenState(dir)
	if err != nil {
		t.Fatal(err)
	}
	return dir, state
}

// takeName locks a session name and opens its socket, so that the session appears to be running.
func takeName(t *testing.T, state *record.State, name string) {
	t.Helper()
	l, err := listen(state, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
}

func TestFind(t *testing.T) {
	dir, state := openState(t)
	want := func(asked, found string, wantErr error) *Client {
		t.Helper()
		c, err := Find(dir, asked)
		name := ""
		if c != nil {
			name = c.Name
		}
		if name != found || !errors.Is(err, wantErr) {
			t.Fatalf("Find(%q) = %q, %v; want %q, %v", asked, name, err, found, wantErr)
		}
		return c
	}
	want("", "", ErrNone)

	// A killed process leaves its socket behind, but releases its lock.
	killed, _ := state.SessionPath("killed")
	if err := errors.Join(os.MkdirAll(killed, 0o700), os.WriteFile(filepath.Join(killed, record.ControlSocket), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	dead := want("", "killed", ErrDead)
	takeName(t, state, "first")
	want("", "first", nil)
	if err := dead.Forget(); err != nil {
		t.Error(err)
	}
	want("killed", "", ErrNone)

	takeName(t, state, "second")
	if c, err := Find(dir, ""); err == nil {
		t.Errorf("Find chose %s although two sessions are running", c.Name)
	}
	want("second", "second", nil)
	takeName(t, state, DefaultName)
	want("", DefaultName, nil)
}

func TestSuspendedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := controltest.NewListener(t)
		go func() { _, _ = l.Accept() }()
		c := &Client{Name: "test", control: &control.Client{Dial: l.Dial}}
		start := time.Now()
		// The queue of "zorilla slurm" distinguishes this error from the end of the session.
		if _, err := c.Info(t.Context()); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != timeout {
			t.Errorf("Info = %v after %v; want DeadlineExceeded after %v", err, time.Since(start), timeout)
		}
	})
}
