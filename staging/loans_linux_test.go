package staging_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A lending is a file set with one large file, whose copy the snapshot has lent.
type lending struct {
	t        *testing.T
	state    string // the launcher's directory
	loans    store.Loans
	original string
	content  []byte
	snapshot *staging.InputSnapshot
	set      *staging.Built
}

func newLending(t *testing.T) *lending {
	l := &lending{t: t, state: t.TempDir(), content: random(store.MinLoan)}
	l.loans = store.Loans(filepath.Join(l.state, "loan-"))
	l.original = write(t, filepath.Join(t.TempDir(), "data"), l.content, 0o644)
	if !changes.IsLocal(l.state) || sharesBlocks(t, l.original) {
		t.Skip("files are not lent on this file system")
	}

	var err error
	l.snapshot, err = staging.OpenInputSnapshot(filepath.Join(l.state, "snapshot"))
	must(t, err)
	t.Cleanup(func() { l.snapshot.Close() })
	options := staging.BuildOptions{Snapshot: l.snapshot, Lender: staging.NewLender(l.loans, testJob, nil)}
	l.set, err = staging.Build(t.Context(), []staging.Input{{Src: l.original, Dst: "data"}}, options)
	must(t, err)
	_, err = l.set.CompleteSnapshot(t.Context())
	must(t, err)
	return l
}

func sharesBlocks(t *testing.T, file string) bool {
	in, err := os.Open(file)
	must(t, err)
	defer in.Close()
	out, err := os.Create(filepath.Join(t.TempDir(), "clone"))
	must(t, err)
	defer out.Close()
	return disk.ShareBlocks(out, in, 0)
}

// lent returns the paths of the files that no pilot has taken.
func (l *lending) lent() []string {
	paths, _ := filepath.Glob(string(l.loans) + "*")
	return paths
}

// download gets the file as a task does. It returns the file's path, and reports whether any of its content was sent.
func (l *lending) download(set *staging.Set) (path string, wasSent bool, err error) {
	source := &meteredSource{Source: set}
	r := resultRequest(serving(l.t, source), set.Name())
	r.Loans = l.loans
	dir := l.t.TempDir()
	_, err = new(staging.Gathered).Fetch(l.t.Context(), r, openRoot(l.t, dir))
	return filepath.Join(dir, "data"), source.bytes.Load() > 64<<10, err
}

// check fails the test unless the file has the original content and no other name.
func (l *lending) check(path string) {
	l.t.Helper()
	got, err := os.ReadFile(path)
	info, statErr := os.Stat(path)
	must(l.t, err, statErr)
	if _, names := disk.HardLinks(info); !bytes.Equal(got, l.content) || names != 1 || info.Mode() != 0o644 {
		l.t.Errorf("the file has wrong content (%d bytes), or %d names, or the mode %v", len(got), names, info.Mode())
	}
}

func overwrite(path string) error { return os.WriteFile(path, random(store.MinLoan), 0o600) }

func TestLaterAttemptAfterLoan(t *testing.T) {
	leave := func(string) error { return nil }
	for name, c := range map[string]struct {
		program, user func(path string) error
		fails         bool
	}{
		"user edits":                  {program: leave, user: overwrite},
		"program removes, user edits": {program: os.Remove, user: overwrite},
		"program writes":              {program: overwrite, user: leave},
		"both write":                  {program: overwrite, user: overwrite, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLending(t)
			path, wasSent, err := l.download(l.set.Set)
			must(t, err)
			l.check(path)
			if info, _ := os.Stat(filepath.Join(l.state, "snapshot")); wasSent || info.Size() > 0 {
				t.Errorf("the file was copied twice: sent %t, %d bytes in the snapshot", wasSent, info.Size())
			}
			must(t, c.program(path))
			l.check(l.original)

			must(t, c.user(l.original))
			entries, err := l.set.Entries()
			must(t, err)
			if isLost := l.snapshot.IsLost(&entries[0]); isLost != c.fails {
				t.Errorf("IsLost = %t, want %t", isLost, c.fails)
			}
			path, _, err = l.download(l.set.Set)
			if (err != nil) != c.fails {
				t.Fatalf("the second download returned %v; want an error: %t", err, c.fails)
			}
			if err == nil {
				l.check(path)
			}
		})
	}
}

func TestWrongLoanIsNotUsed(t *testing.T) {
	l := newLending(t)
	must(t, overwrite(l.lent()[0]))
	path, _, err := l.download(l.set.Set)
	must(t, err)
	l.check(path)
}

// A later launcher gets the lent content from the snapshot. If the first was killed, it needs the original.
func TestLoansOfEarlierLauncher(t *testing.T) {
	for _, wasKilled := range []bool{false, true} {
		l := newLending(t)
		entries, err := l.set.Entries()
		must(t, err)
		if !wasKilled {
			must(t, l.snapshot.EndLoans(), overwrite(l.original))
		}
		must(t, l.snapshot.Close())
		if left := l.lent(); len(left) > 0 {
			t.Errorf("%q remain", left)
		}

		snapshot, err := staging.OpenInputSnapshot(filepath.Join(l.state, "snapshot"))
		must(t, err)
		defer snapshot.Close()
		set, err := staging.Assemble(t.Context(), snapshot, entries)
		must(t, err)
		path, _, err := l.download(set)
		must(t, err)
		l.check(path)

		content, err := snapshot.Content(&entries[0])
		if !bytes.Equal(content, l.content) {
			t.Errorf("killed %t: Content differs from the file that is sent, error %v", wasKilled, err)
		}
	}
}

// fetch returns a store that has taken the lent file for testJob.
func (l *lending) fetch() *staging.Store {
	session := l.t.TempDir()
	s, err := staging.OpenStore(filepath.Join(session, "store"), 0)
	must(l.t, err)
	l.t.Cleanup(func() { s.Close() })
	s.Common = session
	s.Loans = l.loans
	must(l.t, s.Fetch(l.t.Context(), request(serving(l.t, l.set), l.set.Name())))
	return s
}

// Another job copies the file without verifying it, so no program may write into it.
func TestLoanOfTwoJobsStaysInTheStore(t *testing.T) {
	l := newLending(t)
	lent, err := os.Stat(l.lent()[0])
	must(t, err)
	s := l.fetch()
	other := request(serving(t, l.set), l.set.Name())
	other.Job[0]++
	must(t, s.Fetch(t.Context(), other))

	dir := t.TempDir()
	path := filepath.Join(dir, "data")
	inputs := &staging.Inputs{Store: s, Job: testJob, Set: l.set.Name()}
	must(t, inputs.CopyForOnlyWorker(t.Context(), openRoot(t, dir)))
	l.check(path)
	if info, _ := os.Stat(path); os.SameFile(info, lent) {
		t.Error("the worker got the file that another job uses")
	}
}

func TestOnlyWorkerGetsTheLoan(t *testing.T) {
	l := newLending(t)
	lent, err := os.Stat(l.lent()[0])
	must(t, err)
	s := l.fetch()

	inputs := &staging.Inputs{Store: s, Job: testJob, Set: l.set.Name()}
	for attempt := range 3 {
		dir := t.TempDir()
		path := filepath.Join(dir, "data")
		must(t, inputs.CopyForOnlyWorker(t.Context(), openRoot(t, dir)))
		l.check(path)
		if info, _ := os.Stat(path); os.SameFile(info, lent) != (attempt == 0) {
			t.Errorf("attempt %d has the lent file: %t; want it only in the first", attempt, attempt != 0)
		}
		must(t, overwrite(path))
	}
}
