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
	operations := map[string]func(t *testing.T, s *testSpace, other string){
		"move":   func(t *testing.T, s *testSpace, other string) { s.Reset(t.Context(), other, staging.Selection{}) },
		"remove": func(t *testing.T, s *testSpace, other string) { s.Reset(t.Context(), other, selecting(t, "none")) },
		"add inputs": func(t *testing.T, s *testSpace, other string) {
			fill(t, other, "input")
			s.AddTaskInputs(t.Context(), other)
		},
		"collect": func(t *testing.T, s *testSpace, _ string) { staging.Collect(t.Context(), openRoot(t, s.project)) },
	}

	for decoy, create := range decoys {
		for name, op := range operations {
			t.Run(name+" with "+decoy, func(t *testing.T) {
				private := t.TempDir()
				fill(t, private, "private")
				want := listing(t, private)

				for range 20 {
					s := newSpace(t, byScan, t.TempDir(), "mkdir d")
					dir := s.project
					spare := filepath.Join(t.TempDir(), "decoy")
					fill(t, dir, "result")
					if err := create(spare, private); err != nil {
						t.Fatal(err)
					}

					stop := keepExchanging(dir+"/d", spare)
					op(t, s, t.TempDir())
					stop()
				}
				if diff := cmp.Diff(want, listing(t, private)); diff != "" {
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
