package control

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A testRun is a run with a journal, served in memory.
type testRun struct {
	t      *testing.T
	dir    *record.Dir
	server *Server
	client *RunClient
}

func serveTestRun(t *testing.T, actions RunActions) *testRun {
	t.Helper()
	session := &record.Dir{Path: t.TempDir()}
	dir, err := session.Inner("abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })
	server, client := serve(t, runAPI(dir, actions))
	r := &testRun{t: t, dir: dir, server: server, client: &RunClient{name: dir.Name, client: client}}
	r.write(record.RunStarted{App: "app", Workers: 3})
	return r
}

func (r *testRun) write(events ...record.EventData) {
	r.t.Helper()
	for _, data := range events {
		if err := r.dir.Journal.Write(record.Event{Time: time.Now(), Run: r.dir.Name, Data: data}); err != nil {
			r.t.Fatal(err)
		}
	}
}

// follow calls Events in the background, and returns when that has received the history or is blocked.
func (r *testRun) follow(ctx context.Context, f func(record.Event), skipped func(int64)) <-chan error {
	done := make(chan error, 1)
	go func() { done <- r.client.Events(ctx, f, skipped) }()
	synctest.Wait()
	return done
}

func output(data string) record.OutputWritten {
	return record.OutputWritten{Stream: record.Stdout, Data: []byte(data)}
}

func TestRunRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		overlay := controltest.Filled[record.Overlay]("name")
		overlay.Nodes = slices.Repeat(overlay.Nodes, 1000)
		var cancelled []bool
		r := serveTestRun(t, RunActions{
			Cancel:  func(now bool) { cancelled = append(cancelled, now) },
			Overlay: func(context.Context) (record.Overlay, error) { return overlay, nil },
		})
		ctx := t.Context()
		if status, err := r.client.Status(ctx); err != nil || status.Workers != 3 || status.App != "app" {
			t.Errorf("Status = %+v, %v", status, err)
		}
		if got, err := r.client.Overlay(ctx); err != nil || !cmp.Equal(overlay, got) {
			t.Errorf("Overlay has %d nodes, %v; want those that were sent", len(got.Nodes), err)
		}
		err := errors.Join(r.client.Cancel(ctx, false), r.client.Cancel(ctx, true))
		if err != nil || !slices.Equal(cancelled, []bool{false, true}) {
			t.Errorf("Cancel: %v, with now = %v", err, cancelled)
		}
		_ = r.server.Close()
		if _, err := r.client.Status(ctx); !errors.Is(err, record.ErrNotRunning) {
			t.Errorf("Status after the end = %v, want ErrNotRunning", err)
		}
	})
}

func TestTaskRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		running := []RunningTask{
			{Task: 7, Site: "lab", Host: controltest.Awkward, Started: time.UnixMilli(1001)},
			{Task: 3, Site: "lab", Host: controltest.Awkward, Started: time.UnixMilli(1002), Ended: true},
			{Task: 4, Site: "lab", Host: "b", Started: time.UnixMilli(1003)},
			{Task: 0, Site: "das", Host: "b", Started: time.UnixMilli(1004)},
		}
		request := TailRequest{Task: 7, Stream: record.Stderr}
		tail := Tail{Running: true, Size: 1 << 40, Data: []byte(controltest.Awkward)}
		sweep := serveTestRun(t, RunActions{
			RunningTasks: func(context.Context) ([]RunningTask, error) { return running, nil },
			Tail: func(ctx context.Context, got TailRequest) (Tail, error) {
				if got == request {
					return tail, nil
				}
				<-ctx.Done()
				return Tail{}, ctx.Err()
			},
		}).client
		if got, err := sweep.RunningTasks(ctx); err != nil || !cmp.Equal(running, got) {
			t.Errorf("RunningTasks = %v, %v; want %v", got, err, running)
		}
		if got, err := sweep.Tail(ctx, request); err != nil || !cmp.Equal(tail, got) {
			t.Errorf("Tail = %v, %v; want %v", got, err, tail)
		}
		if _, err := sweep.Tail(ctx, TailRequest{Task: 8, Stream: record.Stdout}); !HasCode(err, CodeFailed) {
			t.Errorf("Tail from an unresponsive host: %v, want a failure", err)
		}
		if _, err := sweep.Tail(ctx, TailRequest{Task: 7, Stream: "other"}); !HasCode(err, CodeBadRequest) {
			t.Errorf("Tail of an unknown stream: %v, want a bad request", err)
		}

		gang := serveTestRun(t, RunActions{}).client
		if got, err := gang.RunningTasks(ctx); err != nil || len(got) > 0 {
			t.Errorf("RunningTasks without a sweep = %v, %v", got, err)
		}
		if got, err := gang.Tail(ctx, request); err != nil || got.Running {
			t.Errorf("Tail without a sweep = %v, %v", got, err)
		}
	})
}

func TestRedial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		r := serveTestRun(t, RunActions{Redial: func(ctx context.Context, ask gat.Asker) error {
			for asked = 1; ; asked++ {
				answer, err := ask(ctx, "das", "passphrase?", true)
				if err != nil || answer == "sesame" {
					return err
				}
			}
		}})
		answer := func(text string, err error) gat.Asker {
			return func(context.Context, string, string, bool) (string, error) { return text, err }
		}
		for name, test := range map[string]struct {
			ask   gat.Asker
			fails bool
			asked int
		}{
			"right answer":  {answer("sesame", nil), false, 1},
			"wrong answers": {answer("wrong", nil), true, maxQuestions + 1},
			"no terminal":   {answer("sesame", errors.New("no terminal")), true, 1},
			"no asker":      {nil, true, 1},
		} {
			err := r.client.Redial(t.Context(), test.ask)
			if HasCode(err, CodeFailed) != test.fails || asked != test.asked {
				t.Errorf("%s: %v after %d questions; want failure %v after %d", name, err, asked, test.fails, test.asked)
			}
		}
	})
}

// Each follower gets the history without output, then everything, up to the event just before Close.
func TestEventsUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := serveTestRun(t, RunActions{})
		r.write(output("before"))
		var got [2][]string
		var done [2]<-chan error
		for i := range got {
			done[i] = r.follow(t.Context(), func(e record.Event) {
				text := e.Data.EventType()
				if o, ok := e.Data.(record.OutputWritten); ok {
					text = string(o.Data)
				}
				got[i] = append(got[i], text)
			}, nil)
		}
		<-time.After(time.Hour)
		r.write(output(controltest.Awkward), record.Warned{}, record.RunEnded{Outcome: record.OutcomeOK})
		_ = r.server.Close()
		for i := range got {
			err := <-done[i]
			if d := cmp.Diff([]string{"run", controltest.Awkward, "warning", "end"}, got[i]); err != nil || d != "" {
				t.Errorf("follower %d: %v (-want +got):\n%s", i, err, d)
			}
		}
	})
}

func TestEventsWithoutEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := serveTestRun(t, RunActions{})
		early := r.follow(t.Context(), func(record.Event) {}, nil)
		_ = r.dir.Journal.Close()
		late := r.follow(t.Context(), func(record.Event) {}, nil)
		for _, err := range []error{<-early, <-late} {
			if !errors.Is(err, record.ErrNotRunning) {
				t.Errorf("Events = %v, want ErrNotRunning", err)
			}
		}
	})
}

// A slow follower does not delay the run, and receives the number of output events that it missed.
func TestSlowFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := serveTestRun(t, RunActions{})
		release := make(chan struct{})
		var seen, missed int64
		done := r.follow(t.Context(), func(e record.Event) {
			<-release
			if _, ok := e.Data.(record.OutputWritten); ok {
				seen++
			}
		}, func(n int64) { missed += n })
		const pieces = 160
		for range pieces {
			r.write(output(strings.Repeat("\xff", 64<<10)))
		}
		r.write(record.RunEnded{Outcome: record.OutcomeOK})
		close(release)
		_ = r.server.Close()
		if err := <-done; err != nil || missed == 0 || seen+missed != pieces {
			t.Errorf("%v after %d pieces seen and %d missed; want %d together, and some missed", err, seen, missed, pieces)
		}
	})
}

func TestSuspendedFollowerDelaysCloseBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := serveTestRun(t, RunActions{})
		resume := make(chan struct{})
		done := r.follow(t.Context(), func(record.Event) { <-resume }, nil)
		r.write(record.RunEnded{Outcome: record.OutcomeOK})
		start := time.Now()
		_ = r.server.Close()
		if d := time.Since(start); d > RunTimeout {
			t.Errorf("Close took %v", d)
		}
		close(resume)
		if err := <-done; !errors.Is(err, record.ErrNotRunning) {
			t.Errorf("Events = %v, want ErrNotRunning", err)
		}
	})
}

func TestFollowersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := serveTestRun(t, RunActions{})
		ignore := func(record.Event) {}
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		var followers sync.WaitGroup
		for range record.MaxFollowers {
			followers.Go(func() {
				if err := r.client.Events(ctx, ignore, nil); !errors.Is(err, context.Canceled) {
					t.Errorf("Events = %v, want context.Canceled", err)
				}
			})
		}
		synctest.Wait()
		if err := r.client.Events(t.Context(), ignore, nil); !HasCode(err, CodeBusy) {
			t.Errorf("one follower too many: %v", err)
		}
		if _, err := r.client.Status(t.Context()); err != nil {
			t.Errorf("Status while all followers are connected: %v", err)
		}

		leave()
		followers.Wait()
		synctest.Wait()
		done := r.follow(t.Context(), ignore, nil)
		r.write(record.RunEnded{})
		_ = r.server.Close()
		if err := <-done; err != nil {
			t.Errorf("a follower after the others have left: %v", err)
		}
	})
}

// The socket is private, may have a long path, replaces a stale one, and is removed at the end.
func TestRunSocket(t *testing.T) {
	stateDir := filepath.Join(t.TempDir(), "state")
	if runtime.GOOS != "windows" { // there a long path needs the right to create symbolic links
		stateDir = filepath.Join(stateDir, strings.Repeat("d", 120), strings.Repeat("e", 120))
	}
	state, err := record.OpenState(stateDir)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := state.Create(record.Header{Run: "abcdefgh"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })
	client, err := OpenRun(state, dir.Name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Status(t.Context()); !errors.Is(err, record.ErrNotRunning) {
		t.Errorf("Status without a socket = %v, want ErrNotRunning", err)
	}

	path := filepath.Join(dir.Path, record.ControlSocket)
	if err := os.WriteFile(path, nil, 0o666); err != nil {
		t.Fatal(err)
	}
	server, err := ServeRun(system.Real{}, dir, RunActions{})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); runtime.GOOS != "windows" && (err != nil || info.Mode().Perm() != 0o600) {
		t.Errorf("the socket: %v, %v; want mode 0600", info, err)
	}
	if _, err := client.Status(t.Context()); err != nil {
		t.Errorf("Status: %v", err)
	}
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket after Close: %v", err)
	}
}
