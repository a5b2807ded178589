package programs

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func newStore(t *testing.T) (s Store, build string) {
	build, err := Build()
	if err != nil {
		t.Fatal(err)
	}
	return Store(filepath.Join(t.TempDir(), "programs")), build
}

func keep(t *testing.T, s Store, run string) {
	s.Keep(run, []string{"missing"}, func(err error) { t.Errorf("keep the program for %s: %v", run, err) }).Wait()
}

func TestConcurrentRunsShareCopy(t *testing.T) {
	s, build := newStore(t)
	var wg sync.WaitGroup
	for _, run := range []string{"a", "b", "c"} {
		wg.Go(func() { keep(t, s, run) })
		wg.Go(func() { _ = s.Prune(func(string) bool { return true }) })
	}
	wg.Wait()

	path := s.Find(build, "a")
	if path == "" || s.Find(build, "c") != path || !isCopy(path) {
		t.Fatalf("got %q and %q, want one file that is not a link", path, s.Find(build, "c"))
	}

	if err := s.Prune(func(run string) bool { return run == "b" }); err != nil {
		t.Fatal(err)
	}
	if s.Find(build, "a") != "" || s.Find(build, "b") != path {
		t.Errorf("after run a has ended, it has %q and run b has %q", s.Find(build, "a"), s.Find(build, "b"))
	}

	if err := s.Prune(func(string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(filepath.Dir(path)); err == nil {
		t.Errorf("%s remains after its last run", filepath.Dir(path))
	}
}

// A link is overwritten with the installed file if its launcher was killed before it had made a copy.
func TestOverwrittenProgramIsNotUsed(t *testing.T) {
	s, build := newStore(t)
	keep(t, s, "a")
	if err := os.WriteFile(s.Command(build), []byte("another program"), 0o700); err != nil {
		t.Fatal(err)
	}
	if path := s.Find(build, "a"); path != "" {
		t.Errorf("found %s, which is of another build", path)
	}

	keep(t, s, "b")
	if s.Find(build, "a") == "" {
		t.Error("the next run has not repaired the copy")
	}
}
