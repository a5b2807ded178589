package staging_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging"
)

// A process of the job may outlive its task, and exchange a directory with a link or a named pipe at any time.
// An operation may then fail, but it must neither block nor touch a file outside the workspace.
func TestRunningProcessCannotRedirect(t *testing.T) {
	const files = 20
	fill := func(t *testing.T, dir, content string) {
		for i := range files {
			write(t, fmt.Sprintf("%s/d/f%d", dir, i), []byte(content), 0o600)
		}
	}
	decoys := map[string]func(path, private string) error{
		"link": func(path, private string) error { return os.Symlink(private+"/d", path) },
		"pipe": func(path, _ string) error { return unix.Mkfifo(path, 0o600) },
	}
	// Each operation gets a workspace with the input directory d, which holds new files.
	operations := map[string]struct {
		globs []string
		run   func(t *testing.T, w *staging.Workspace, dir, other string)
	}{
		"move":   {nil, func(t *testing.T, w *staging.Workspace, _, other string) { w.Reset(t.Context(), other) }},
		"remove": {[]string{"none"}, func(t *testing.T, w *staging.Workspace, _, other string) { w.Reset(t.Context(), other) }},
		"add inputs": {nil, func(t *testing.T, w *staging.Workspace, _, other string) {
			fill(t, other, "input")
			w.AddTaskInputs(t.Context(), other)
		}},
		"collect": {nil, func(t *testing.T, _ *staging.Workspace, dir, _ string) {
			staging.Collect(t.Context(), openRoot(t, dir), nil, nil)
		}},
	}

	for decoy, create := range decoys {
		for name, op := range operations {
			t.Run(name+" with "+decoy, func(t *testing.T) {
				private, store := t.TempDir(), openStore(t, 0)
				fill(t, private, "private")
				want := contents(t, private)

				for range 20 {
					dir, spare := t.TempDir(), filepath.Join(t.TempDir(), "decoy")
					if err := os.Mkdir(dir+"/d", 0o700); err != nil {
						t.Fatal(err)
					}
					w, err := staging.NewWorkspace(t.Context(), dir, op.globs, staging.Name{}, store)
					if err != nil {
						t.Fatal(err)
					}
					fill(t, dir, "result")
					if err := create(spare, private); err != nil {
						t.Fatal(err)
					}

					stop := keepExchanging(dir+"/d", spare)
					op.run(t, w, dir, t.TempDir())
					stop()
					w.Close()
				}
				if diff := cmp.Diff(want, contents(t, private)); diff != "" {
					t.Errorf("the private directory has changed (-want +got):\n%s", diff)
				}
			})
		}
	}
}

// keepExchanging exchanges two files until stop is called.
func keepExchanging(a, b string) (stop func()) {
	var stopped atomic.Bool
	var wg sync.WaitGroup
	started := make(chan struct{})
	wg.Go(func() {
		close(started)
		for !stopped.Load() {
			unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
		}
	})
	<-started
	return func() {
		stopped.Store(true)
		wg.Wait()
	}
}
