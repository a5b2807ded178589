//go:build linux

package host

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The guard removes a session's directory if no agent ever starts or all agents have died. It preserves
// the directory while an agent runs. It exits if the directory has undelivered results.
func TestGuard(t *testing.T) {
	t.Parallel()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	startAgent := func(t *testing.T, dir, host string) {
		agent := exec.Command("sleep", "60")
		if err := agent.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { agent.Process.Kill(); agent.Wait() })
		pid := strconv.Itoa(agent.Process.Pid)
		stat, err := procstat.Read(agent.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		began := strconv.FormatUint(stat.Start, 10)
		if err := os.WriteFile(filepath.Join(dir, "agent-x-"+pid), []byte(began+"\n"+host+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		use    func(t *testing.T, dir string) (beside string)
		remain bool
	}{
		"no agent started": {func(*testing.T, string) string { return "" }, false},
		"agent killed": {func(t *testing.T, dir string) string {
			if err := os.WriteFile(filepath.Join(dir, "agent-x-1"), []byte("7\n"+host+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return ""
		}, false},
		"agent renamed the directory": {func(t *testing.T, dir string) string {
			if err := os.MkdirAll(dir+".ABCDEFGH", 0o700); err != nil {
				t.Fatal(err)
			}
			return ""
		}, false},
		"undelivered results": {func(t *testing.T, dir string) string {
			kept := filepath.Join(dir, held.DirPrefix+"1")
			if err := os.Mkdir(kept, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(kept, held.RecordPrefix+"1"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			return ""
		}, true},
		"agent running":              {func(t *testing.T, dir string) string { startAgent(t, dir, host); return "" }, true},
		"agent on another host":      {func(t *testing.T, dir string) string { startAgent(t, dir, "another"); return "" }, true},
		"linked directory exists":    {func(t *testing.T, dir string) string { return scratchWith(t, dir, "", 0o700) }, true},
		"linked directory has moved": {func(t *testing.T, dir string) string { return scratchWith(t, dir, ".12345678", 0o700) }, true},
		"linked directory is taken":  {func(t *testing.T, dir string) string { return scratchWith(t, dir, "", 0o777) }, false},
		"linked directory is gone":   {func(t *testing.T, dir string) string { return t.TempDir() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "base", "s-abcdefgh")
			if err := os.MkdirAll(filepath.Join(dir, "half"), 0o700); err != nil {
				t.Fatal(err)
			}
			beside := c.use(t, dir)
			cmd := exec.Command("/bin/sh", "-c", gat.EnterScript+guardScript+`gat_enter "${1%/*}" && guard "$@" && guard "$@"`, "sh", dir, "1", beside)
			if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
				t.Fatalf("%v: %s", err, out)
			}
			guards := func() (pids []int) {
				list, _ := filepath.Glob("/proc/[0-9]*/cmdline")
				for _, f := range list {
					if args, _ := os.ReadFile(f); strings.Contains(string(args), "zorilla-guard\x00"+dir+"/") {
						pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(f)))
						pids = append(pids, pid)
					}
				}
				return pids
			}
			until := func(what string, ok func() bool) {
				t.Helper()
				for end := time.Now().Add(time.Minute); !ok(); {
					if time.Now().After(end) {
						t.Fatalf("timed out waiting until %s", what)
					}
					<-time.After(20 * time.Millisecond)
				}
			}
			if !c.remain {
				until("the directory is gone", func() bool { _, err := os.Lstat(filepath.Dir(dir)); return os.IsNotExist(err) })
				until("the guard is gone", func() bool { return len(guards()) == 0 })
				return
			}
			if len(held.Paths(dir)) > 0 {
				until("another guard may start", func() bool { _, err := os.Lstat(filepath.Join(dir, "guard-"+host)); return os.IsNotExist(err) })
				until("the guard is gone", func() bool { return len(guards()) == 0 })
			} else {
				until("exactly one guard runs", func() bool { return len(guards()) == 1 })
				<-time.After(4 * time.Second) // the lease is one second
			}
			if _, err := os.Lstat(dir); err != nil {
				t.Errorf("the directory was removed: %v", err)
			}
			// The cleanup script kills the guard when it removes the directory.
			out, err := exec.Command("/bin/sh", "-c", CleanScript, "sh", filepath.Dir(dir), filepath.Base(dir), "0", "true").Output()
			if err != nil || string(out) != "end\n" {
				t.Errorf("clean: %v, %q", err, out)
			}
			until("the guard is gone", func() bool { return len(guards()) == 0 })
		})
	}
}

// scratchWith returns a new scratch directory that has a directory of the same session as dir. Its base directory has
// the given suffix and mode.
func scratchWith(t *testing.T, dir, suffix string, mode os.FileMode) string {
	scratch := t.TempDir()
	base := filepath.Join(scratch, disk.BaseName(os.Getuid())+suffix)
	if err := errors.Join(os.MkdirAll(filepath.Join(base, filepath.Base(dir)), 0o700), os.Chmod(base, mode)); err != nil {
		t.Fatal(err)
	}
	return scratch
}

// A long cleanup reports progress by writing newlines to stderr.
func TestCleanReportsProgress(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "base", "s-abcdefgh")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range 3500 {
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var stderr strings.Builder
	cmd := exec.Command("/bin/sh", "-c", CleanScript, "sh", filepath.Dir(dir), filepath.Base(dir), "0")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || string(out) != "end\n" {
		t.Errorf("clean: %v, %q", err, out)
	}
	if !strings.HasPrefix(stderr.String(), "\n\n\n") {
		t.Errorf("stderr after removing 3500 files = %q, want three leading newlines", stderr.String())
	}
}

// The cleanup script kills processes that a worker left running.
func TestCleanKillsOrphans(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "base", "s-abcdefgh")
	inner := filepath.Join(dir, "worker")
	if err := os.MkdirAll(inner, 0o700); err != nil {
		t.Fatal(err)
	}
	daemon := exec.Command("setsid", "sleep", "600")
	daemon.Dir = inner
	daemon.Env = []string{}
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { daemon.Wait(); close(ended) }()
	defer daemon.Process.Kill()
	out, err := exec.Command("/bin/sh", "-c", CleanScript, "sh", filepath.Dir(dir), filepath.Base(dir), "0").Output()
	if err != nil || string(out) != "end\n" {
		t.Errorf("clean: %v, %q", err, out)
	}
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Error("the daemon is still running")
	}
}

// The probe lists the other sessions that have results, and whether their guards have exited.
func TestProbeListsWaitingResults(t *testing.T) {
	scratch := t.TempDir()
	record := filepath.Join(held.DirPrefix+"1", held.RecordPrefix+"1")
	for _, name := range []string{"s-aaaaaaaa/" + record, "s-bbbbbbbb/" + record, "s-bbbbbbbb/guard-x", "s-cccccccc/lock", "s-abcdefgh/" + record} {
		file := filepath.Join(scratch, "zorilla-"+strconv.Itoa(os.Getuid()), name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	out, err := exec.Command("/bin/sh", "-c", ProbeScript, "sh", "abcdefgh", scratch, "0", "").Output()
	facts, parseErr := ParseFacts(out)
	want := []Waiting{{Session: "aaaaaaaa", Unattended: true}, {Session: "bbbbbbbb"}}
	if err := errors.Join(err, parseErr); err != nil || !slices.Equal(facts.Waiting, want) {
		t.Errorf("got %v, %v; want %v", facts.Waiting, err, want)
	}
}
