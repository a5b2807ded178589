package record_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func openState(t *testing.T) *record.State {
	t.Helper()
	s, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func createRun(t *testing.T, s *record.State, b record.Header) *record.Dir {
	t.Helper()
	r, err := s.Create(b)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func write(t *testing.T, r *record.Dir, data ...record.EventData) {
	t.Helper()
	for _, d := range data {
		if err := r.Journal.Write(record.Event{Time: time.Now(), Run: r.Name, Data: d}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStateOfARun(t *testing.T) {
	s := openState(t)
	r := createRun(t, s, record.Header{Run: "abcdefgh", Command: []string{"zorilla", "run", "x"}, Out: "/out"})
	if _, err := s.Create(record.Header{Run: "abcdefgh"}); err == nil {
		t.Error("Create accepted the name of an existing run")
	}
	if _, err := s.Create(record.Header{Run: "../../etc"}); err == nil {
		t.Error("Create accepted a path as the name of a run")
	}
	seq, err := r.Ledger.Declare(record.Resource{Site: "a", Kind: record.KindDir, Details: record.Details{Path: "/x"}})
	if err != nil {
		t.Fatal(err)
	}
	write(t, r, record.RunStarted{App: "x", Workers: 2, Sites: []string{"a"}})

	info, err := s.Run("abcdefgh")
	if err != nil || !info.Running || info.Ended || len(info.Leftovers) != 1 || info.Status.Workers != 2 || info.Header.Out != "/out" || info.Err != nil {
		t.Errorf("while it runs: %+v, %v", info, err)
	}
	if _, err := s.Adopt("abcdefgh"); !errors.Is(err, record.ErrRunning) {
		t.Errorf("Adopt of a running run: %v, want ErrRunning", err)
	}

	// Simulate the death of the launcher: the lock is released, and the files remain.
	r.Close()
	info, err = s.Run("abcdefgh")
	if err != nil || info.Running || info.Ended || len(info.Leftovers) != 1 {
		t.Errorf("after its launcher's death: %+v, %v", info, err)
	}
	a, err := s.Adopt("abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Ledger.Remove(seq, "gc"); err != nil {
		t.Fatal(err)
	}
	write(t, a, record.RunEnded{Outcome: record.OutcomeSites, Exit: 3})
	a.Close()
	info, err = s.Run("abcdefgh")
	if err != nil || !info.Ended || info.Status.Exit != 3 || len(info.Leftovers) != 0 {
		t.Errorf("after clean-up: %+v, %v", info, err)
	}

	for _, name := range []string{"bbbbbbbb", "..", "", "abcdefgh/../abcdefgh"} {
		if _, err := s.Run(name); !errors.Is(err, record.ErrNoRun) {
			t.Errorf("Run(%q) = %v, want ErrNoRun", name, err)
		}
		if err := s.Forget(name); !errors.Is(err, record.ErrNoRun) {
			t.Errorf("Forget(%q) = %v, want ErrNoRun", name, err)
		}
	}
}

func touch(t *testing.T, path string, at time.Time) {
	t.Helper()
	if err := os.Chtimes(path, at, at); err != nil {
		t.Fatal(err)
	}
}

func TestRunsAndPrune(t *testing.T) {
	s := openState(t)
	now := time.Now()
	const month = 31 * 24 * time.Hour
	running := createRun(t, s, record.Header{Run: "running2", Time: now.Add(-2 * month)})
	ages := map[string]time.Duration{running.Path: 2 * month}
	for name, age := range map[string]time.Duration{"oldclean": 2 * month, "olddirty": 3 * month, "newclean": time.Hour} {
		r := createRun(t, s, record.Header{Run: name, Time: now.Add(-age)})
		if name == "olddirty" {
			if _, err := r.Ledger.Declare(record.Resource{Kind: record.KindDir}); err != nil {
				t.Fatal(err)
			}
		}
		r.Close()
		ages[r.Path] = age
	}
	for path, age := range ages { // only now, because Create prunes old runs
		touch(t, path, now.Add(-age))
	}
	names := func() (names []string) {
		all, err := s.Runs()
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range all {
			names = append(names, r.Header.Run)
		}
		return names
	}
	if d := cmp.Diff([]string{"olddirty", "oldclean", "running2", "newclean"}, names()); d != "" {
		t.Errorf("runs (-want +got):\n%s", d)
	}
	if n, err := s.Prune(record.RunRetention); n != 1 || err != nil {
		t.Errorf("Prune = %d, %v; want 1", n, err)
	}
	if d := cmp.Diff([]string{"olddirty", "running2", "newclean"}, names()); d != "" {
		t.Errorf("runs after pruning (-want +got):\n%s", d)
	}

	// Creating a run prunes old runs, unless it is a job of a session.
	all, err := s.Runs()
	if err != nil {
		t.Fatal(err)
	}
	touch(t, all[2].Path, now.Add(-2*month))
	createRun(t, s, record.Header{Run: "somejob2", Session: "running2"})
	if d := cmp.Diff([]string{"olddirty", "running2", "newclean", "somejob2"}, names()); d != "" {
		t.Errorf("runs after a job (-want +got):\n%s", d)
	}
	createRun(t, s, record.Header{Run: "evennewe"})
	if d := cmp.Diff([]string{"olddirty", "running2", "somejob2", "evennewe"}, names()); d != "" {
		t.Errorf("runs after a new one (-want +got):\n%s", d)
	}
}

func TestOpenStateRefuses(t *testing.T) {
	skip.UnlessUnix(t, "directories have no modes on Windows")
	dir := t.TempDir()
	open := filepath.Join(dir, "open")
	if err := os.MkdirAll(filepath.Join(open, "runs"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(open, 0o755); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(dir, "link")
	private := filepath.Join(dir, "private")
	if err := errors.Join(os.Mkdir(private, 0o700), os.Symlink(private, link)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{open, link, file} {
		_, err := record.OpenState(path)
		golden.Check(t, filepath.Base(path), err, dir, "$DIR")
	}
	t.Run("another user", func(t *testing.T) {
		if os.Getuid() != 0 {
			t.Skip("only root can change the owner of a directory")
		}
		other := filepath.Join(dir, "other")
		if err := errors.Join(os.Mkdir(other, 0o700), os.Chown(other, 12345, 12345)); err != nil {
			t.Fatal(err)
		}
		if _, err := record.OpenState(other); err == nil || !strings.Contains(err.Error(), " 12345") {
			t.Errorf("OpenState of another user's directory = %v, want an error with the owner's ID", err)
		}
	})
}

func TestStateDir(t *testing.T) {
	skip.UnlessUnix(t, "the test has paths of Unix")
	t.Setenv("XDG_STATE_HOME", "/x/state")
	if got, err := record.StateDir(); err != nil || got != "/x/state/zorilla" {
		t.Errorf("StateDir = %q, %v", got, err)
	}
	t.Setenv("XDG_STATE_HOME", "relative")
	t.Setenv("HOME", "/home/me")
	if got, err := record.StateDir(); err != nil || (runtime.GOOS == "linux" && got != "/home/me/.local/state/zorilla") {
		t.Errorf("StateDir = %q, %v; want a relative XDG_STATE_HOME to be ignored", got, err)
	}
}

// Machines may share a home directory but not its locks, so a free lock does not prove that a launcher is
// dead. The run counts as active until its last heartbeat is older than its lease.
//
// The test is not parallel. Child processes of other tests briefly inherit open files, and with them the
// locks.
func TestRunOfAnotherMachine(t *testing.T) {
	here := openState(t).Machine()
	for name, on := range map[string]record.MachineID{
		"another login node":            {Name: "login2", Key: here.Key, Boot: here.Boot},
		"a container of the same name":  {Name: here.Name, Key: "other", Boot: here.Boot},
		"another machine of that image": {Name: "login2", Key: here.Key, Boot: "other"},
		"the original of a copy":        {Name: "login2", Key: here.Key, Boot: here.Boot, Disk: here.Disk},
	} {
		t.Run(name, func(t *testing.T) {
			s := openState(t)
			const run = "abcdefgh"
			r := createRun(t, s, record.Header{Run: run, Machine: on.Name, MachineID: &on, Lease: 600})
			if _, err := r.Ledger.Declare(record.Resource{Site: "a", Kind: record.KindDir, Details: record.Details{Path: "/x"}}); err != nil {
				t.Fatal(err)
			}
			path := r.Path
			r.Close() // now the lock is free
			info, err := s.Run(run)
			if err != nil || !info.Running || !info.Elsewhere() || time.Until(info.Until) < 10*time.Minute {
				t.Errorf("running %v, elsewhere %v until %v, error %v; want a run that may be active for its lease", info.Running, info.Elsewhere(), info.Until, err)
			}
			if _, err := s.Adopt(run); !errors.Is(err, record.ErrRunning) || !strings.Contains(err.Error(), on.Name) {
				t.Errorf("Adopt = %v, want an error that names the machine", err)
			}
			report, err := cleanup.Run(t.Context(), cleanup.Options{State: filepath.Dir(filepath.Dir(path))})
			if err != nil || len(report.Runs) != 0 || len(report.Elsewhere) != 1 {
				t.Errorf("gc: %+v, %v; want the run skipped and reported", report, err)
			}
			if n, err := s.Prune(0); n != 0 || err != nil {
				t.Errorf("Prune removed %d runs, error %v", n, err)
			}
			old := time.Now().Add(-20 * time.Minute)
			if err := os.Chtimes(filepath.Join(path, "heartbeat"), old, old); err != nil {
				t.Fatal(err)
			}
			if info, err := s.Run(run); err != nil || info.Running {
				t.Errorf("running %v, error %v; want a run whose lease has expired", info.Running, err)
			}
			again, err := s.Adopt(run)
			if err != nil {
				t.Fatal(err)
			}
			again.Close()
		})
	}
}

// A laptop may get another host name in each network, and reboot in between.
//
// The test is not parallel, for the same reason as [TestRunOfAnotherMachine].
func TestRunUnderEarlierHostName(t *testing.T) {
	skip.UnlessUnix(t, "Windows does not take its name from the network")
	s := openState(t)
	before := s.Machine()
	if record.IsSharedFileSystem(t.TempDir()) {
		t.Skip("the temporary directory is not on a local disk")
	}
	before.Name = "laptop.campus.example"
	before.Boot = "earlier"
	r := createRun(t, s, record.Header{Run: "abcdefgh", Machine: before.Name, MachineID: &before, Lease: 600})
	r.Close()

	info, err := s.Run(r.Name)
	if err != nil || info.Running || !info.MachineID.MayBeHere(info.Path) {
		t.Errorf("running %v, machine %+v, error %v; want a dead run of %+v", info.Running, info.MachineID, err, s.Machine())
	}
	again, err := s.TakeOver(r.Name)
	if err != nil {
		t.Fatal(err)
	}
	again.Close()
}
