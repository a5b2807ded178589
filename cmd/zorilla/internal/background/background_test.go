package background_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// TestMain acts as the background process if a test has started it. The argument selects its behaviour.
func TestMain(m *testing.M) {
	ctx := context.Background()
	parent, err := background.Connect[string](ctx)
	if err != nil {
		panic(err)
	}
	if parent == nil {
		os.Exit(m.Run())
	}

	switch os.Args[1] {
	case "ask":
		parent.Finish(parent.Ask(ctx, "site", "password", true))
	case "fail":
		parent.Finish("", errors.New("failed"))
	case "stop":
		stopped, cancel := parent.WithStop(ctx)
		<-stopped.Done()
		cancel()
		parent.Finish("stopped", nil)
	case "detach":
		parent.Detach("detached")
		_, _ = io.Copy(io.Discard, os.Stdin) // continue until the test ends
	case "hang":
		_, _ = parent.Ask(ctx, "site", "cancel", false)
	}
}

func TestStart(t *testing.T) {
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	stdin, keepOpen, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	defer keepOpen.Close()
	stop := make(chan struct{})
	close(stop)

	for _, test := range []struct {
		behaviour string
		reply     string
		failed    bool
		noReply   bool
	}{
		{behaviour: "ask", reply: "secret"},
		{behaviour: "stop", reply: "stopped"},
		{behaviour: "detach", reply: "detached"},
		{behaviour: "fail", failed: true},
		{behaviour: "exit", noReply: true},
		{behaviour: "hang", noReply: true},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		ask := func(asking context.Context, _, question string, _ bool) (string, error) {
			if question == "cancel" {
				cancel()
				<-asking.Done()
			}
			return "secret", nil
		}

		reply, err := background.Start[string](ctx, state, background.Command{
			Args:     []string{os.Args[0], test.behaviour},
			Stdin:    stdin,
			Follower: control.Follower{Ask: ask, Stop: stop},
		})
		cancel()

		failed := control.HasCode(err, control.CodeFailed)
		noReply := errors.Is(err, background.ErrNoReply)
		if reply != test.reply || failed != test.failed || noReply != test.noReply {
			t.Errorf("%s: Start = %q, %v; want %+v", test.behaviour, reply, err, test)
		}
	}
}
