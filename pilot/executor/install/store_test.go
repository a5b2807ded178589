package install_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// run returns a function that runs recipe steps in dir, without a supervisor.
func run(dir string) install.Run {
	return func(ctx context.Context, argv, env []string) error {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), env...)
		return cmd.Run()
	}
}

// newStore returns an empty store that is cleared when the test ends. Installed trees
// are read-only, so only root could remove them with the temporary directory.
func newStore(t *testing.T) *install.Store {
	skip.UnlessShell(t) // for the steps of an installation
	s := &install.Store{Dir: filepath.Join(t.TempDir(), "packages")}
	t.Cleanup(func() {
		if _, err := s.Clear(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// A sandboxed installer can write to the directory with the file that marks its tree as complete.
func TestInstallerForgesReady(t *testing.T) {
	s := newStore(t)
	p := open(t, s, "name")
	defer p.Close()
	err := p.Install(t.Context(), &install.Recipe{Steps: []install.Step{{Argv: []string{"forge"}}}}, t.TempDir(), func(context.Context, []string, []string) error {
		err := os.WriteFile(filepath.Join(p.Dir(), "ready"), []byte("{}"+strings.Repeat(" ", 5<<20)), 0o600)
		if s.Has("name") {
			t.Error("the store has read an installer's file of 5 MiB")
		}
		return err
	})
	if err != nil || !s.Has("name") {
		t.Errorf("the installation has not finished: %v", err)
	}
}

func open(t *testing.T, s *install.Store, name string) *install.Place {
	t.Helper()
	p, err := s.Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// script returns a recipe that runs one shell command.
func script(line string) *install.Recipe {
	return &install.Recipe{Steps: []install.Step{{Argv: []string{"sh", "-c", line, "sh", install.Tree, install.Files}}},
		Env: []string{"PATH=" + install.Tree + "/bin:{PATH}", "GONE="}}
}

// Of several concurrent users of a tree, one installs it and all can use it.
func TestInstalledOnce(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	files := t.TempDir()
	if err := os.WriteFile(filepath.Join(files, "tool"), []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	var made atomic.Int32
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			p, err := s.Open(t.Context(), "a")
			if err != nil {
				t.Error(err)
				return
			}
			defer p.Close()
			if !p.Ready() {
				made.Add(1)
				if err := p.Install(t.Context(), script(`mkdir "$1/bin" && cp "$2/tool" "$1/bin/"`), files, run(files)); err != nil {
					t.Error(err)
				}
			}
			env := install.Environ([]string{"PATH=/bin", "GONE=1", "HOME=/h"}, p.Env())
			slices.Sort(env)
			if got, want := strings.Join(env, " "), "HOME=/h PATH="+p.Tree()+"/bin:/bin"; got != want {
				t.Errorf("environment is %s, want %s", got, want)
			}
		})
	}
	all.Wait()
	if made.Load() != 1 {
		t.Errorf("installed %d times", made.Load())
	}
	info, err := os.Stat(filepath.Join(s.Dir, "a", "tree", "bin"))
	if err != nil || info.Mode().Perm()&0o222 != 0 {
		t.Errorf("the installed tree is writable: %v, %v", info.Mode(), err)
	}
	if removed, err := s.Clear(); err != nil || len(removed) != 1 {
		t.Errorf("removed %v, %v", removed, err)
	}
	if _, err := os.Stat(s.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the store's directory still exists after Clear: %v", err)
	}
}

// A failed installation is removed, and the next user installs again.
func TestInstallFails(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	files := t.TempDir()
	p := open(t, s, "a")
	r := script(`echo half > "$1/file"; chmod -w "$1"; exit 3`)
	r.Steps[0].Lacks = "Python 3.1"
	err := p.Install(t.Context(), r, files, run(files))
	if lacking, ok := errors.AsType[*install.LackingError](err); !ok || lacking.What != "Python 3.1" {
		t.Errorf("Install = %v, want a LackingError for Python 3.1", err)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(s.Dir); len(left) > 0 {
		t.Errorf("files remain after a failed installation: %v", left)
	}
	p = open(t, s, "a")
	defer p.Close()
	if p.Ready() {
		t.Error("a partly installed tree is ready")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := s.Open(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Open during an installation = %v, want a timeout", err)
	}
}

// Prune retains the most recently used trees, and trees that are in use.
func TestPruneEvictsLeastRecentlyUsed(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	s.MaxBytes = 250
	files := t.TempDir()
	install := func(name string) *install.Place {
		p := open(t, s, name)
		if err := p.Install(t.Context(), script(`head -c 100 /dev/zero > "$1/file"`), files, run(files)); err != nil {
			t.Fatal(err)
		}
		return p
	}
	used := install("used")
	defer used.Close()
	for i, name := range []string{"a", "b", "c"} {
		install(name).Close()
		at := time.Now().Add(time.Duration(i-10) * time.Minute)
		if err := os.Chtimes(filepath.Join(s.Dir, name, "ready"), at, at); err != nil {
			t.Fatal(err)
		}
	}
	old := time.Now().Add(-time.Hour)
	if err := os.Chtimes(filepath.Join(s.Dir, "used", "ready"), old, old); err != nil {
		t.Fatal(err)
	}
	if err := s.Prune(""); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, k := range s.List() {
		names = append(names, filepath.Base(k.Path))
	}
	if got := strings.Join(names, " "); got != "c b used" {
		t.Errorf("trees after Prune: %s, want c b used", got)
	}
}

// An expired tree is installed again, but nobody waits for the end of a job that still uses it.
func TestExpiredTree(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	files := t.TempDir()
	first := open(t, s, "name")
	if err := first.Install(t.Context(), script("true"), files, run(files)); err != nil {
		t.Fatal(err)
	}
	s.MaxAge = time.Nanosecond

	second := open(t, s, "name")
	if !second.Ready() {
		t.Error("a tree that is in use would be replaced")
	}
	first.Close()
	second.Close()

	third := open(t, s, "name")
	defer third.Close()
	if third.Ready() {
		t.Error("an expired tree is used although it could be replaced")
	}
}

// Pilots that start together lock an expired tree for a moment each. That does not make it count as in use.
func TestExpiredTreeIsExamined(t *testing.T) {
	s := newStore(t)
	synctest.Test(t, func(t *testing.T) {
		first := open(t, s, "name")
		if err := errors.Join(first.Install(t.Context(), &install.Recipe{}, "", nil), first.Close()); err != nil {
			t.Fatal(err)
		}
		s.MaxAge = -1

		lock, err := filelock.TryPath(first.Dir()+".lock", filelock.Shared)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Millisecond, func() { filelock.Release(lock) })
		second := open(t, s, "name")
		defer second.Close()
		if second.Ready() {
			t.Error("an expired tree is used although no job uses it")
		}
	})
}

// A pilot may be killed at any time while it removes a tree, so a tree that lacks files must not count as installed.
func TestPartlyRemovedTree(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	p := open(t, s, "name")
	if err := errors.Join(p.Install(t.Context(), &install.Recipe{}, "", nil), p.Close()); err != nil {
		t.Fatal(err)
	}
	const files = 1000
	for i := range files {
		if err := os.Mkdir(filepath.Join(p.Dir(), strconv.Itoa(i)), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	var done atomic.Bool
	var observer sync.WaitGroup
	observer.Go(func() {
		for !done.Load() {
			if left, _ := os.ReadDir(p.Dir()); len(left) < files && s.Has("name") {
				t.Errorf("a tree with %d of %d files counts as installed", len(left), files)
				return
			}
		}
	})
	if removed, err := s.Clear(); err != nil || len(removed) != 1 {
		t.Errorf("removed %v, error %v", removed, err)
	}
	done.Store(true)
	observer.Wait()
}

// A child process shares its parent's locks between fork and exec. That must not protect closed packages.
func TestClearWhileProcessesStart(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var starters sync.WaitGroup
	defer starters.Wait()
	defer cancel()
	for range 4 {
		starters.Go(func() {
			for ctx.Err() == nil {
				exec.Command("true").Run() // only the fork matters
			}
		})
	}
	s := newStore(t)
	for range 100 {
		p, err := s.Open(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(p.Install(ctx, &install.Recipe{}, "", nil), p.Close()); err != nil {
			t.Fatal(err)
		}
		if removed, err := s.Clear(); err != nil || len(removed) != 1 {
			t.Fatalf("Clear removed %v, error %v; want one installation", removed, err)
		}
	}
}
