package host_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// takeovers lists the ways in which the path of a session's directory can stop being private. Each function gets a
// complete directory of the user, and leaves its files reachable by the same path.
var takeovers = map[string]func(t *testing.T, d host.Dir){
	"base is open":    func(t *testing.T, d host.Dir) { must(t, os.Chmod(d.Base, 0o777)) },
	"group may enter": func(t *testing.T, d host.Dir) { must(t, os.Chmod(d.Base, 0o710)) },
	"base is a link":  func(t *testing.T, d host.Dir) { replaceWithLink(t, d.Base) },
	"base has another owner": func(t *testing.T, d host.Dir) {
		if err := os.Chown(d.Base, os.Getuid()+1, -1); err != nil {
			t.Skipf("needs root: %v", err)
		}
	},
}

// replaceWithLink moves a directory to another parent, and puts a link to it in its place.
func replaceWithLink(t *testing.T, dir string) {
	target := filepath.Join(t.TempDir(), filepath.Base(dir))
	must(t, os.Rename(dir, target))
	must(t, os.Symlink(target, dir))
}

// equip gives a host a session's directory with a pilot, which creates the returned file when it runs.
func equip(t *testing.T, h *host.Host, base string) (d host.Dir, ran string) {
	d = host.SessionDir(base, "abcdefgh")
	ran = filepath.Join(t.TempDir(), "ran")
	writeFiles(t, d.Path(), "stderr")
	must(t, gattest.WriteProgram(filepath.Join(d.Path(), "zorilla-pilot"), []byte("#!/bin/sh\n: >"+ran+"\n"), 0o700))
	h.SetDir(d)
	h.SetPilot(host.SessionPilot(d))
	return d, ran
}

func runPilot(h *host.Host) (status int) {
	argv := h.Pilot().Argv("stderr", "agent")
	cmd := exec.Command(argv[0], argv[1:]...)
	_ = cmd.Run() // the status shows the outcome
	return cmd.ProcessState.ExitCode()
}

func TestPrivateDirIsUsed(t *testing.T) {
	t.Parallel()
	h, base := localHost(t)
	d, ran := equip(t, h, base)
	must(t, os.Chmod(base, 0o700|fs.ModeSetgid))
	must(t, os.Chmod(d.Path(), 0o700|fs.ModeSetgid))
	replaceWithLink(t, h.Scratch) // the user may name a link

	if ok, err := h.Equipped(t.Context()); !ok {
		t.Errorf("Equipped = false, %v", err)
	}
	must(t, h.WriteFile(t.Context(), d, "boot", []byte("secret")))
	if data, err := h.ReadFile(t.Context(), d, "boot", 3); string(data) != "sec" {
		t.Errorf("ReadFile = %q, %v; want the first three bytes", data, err)
	}
	if info, err := os.Stat(filepath.Join(d.Path(), "boot")); err != nil || info.Mode() != 0o600 {
		t.Errorf("the written file: %v, %v; want mode 0600", info, err)
	}
	if status := runPilot(h); status != 0 {
		t.Errorf("the pilot exited with status %d", status)
	}
	wantExist(t, true, "", ran)
}

// No command runs, reads, writes, signals or removes anything in a directory that fails the check.
func TestTakenDirCountsAsGone(t *testing.T) {
	t.Parallel()
	for name, take := range takeovers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, base := localHost(t)
			d, ran := equip(t, h, base)
			writeFiles(t, base, "files/pack", ".probe.abcdefgh.1")
			innocent := startNamedInPIDFile(t, d)
			take(t, d)

			if ok, err := h.Equipped(t.Context()); ok || err != nil {
				t.Errorf("Equipped = %t, %v; want false", ok, err)
			}
			if status := runPilot(h); status != host.ExitGone {
				t.Errorf("the pilot's script exited with status %d, want %d", status, host.ExitGone)
			}
			if err := h.WriteFile(t.Context(), d, "boot", nil); !errors.Is(err, host.ErrGone) {
				t.Errorf("WriteFile: %v, want ErrGone", err)
			}
			if _, err := h.ReadFile(t.Context(), d, "stderr", 1); !errors.Is(err, host.ErrGone) {
				t.Errorf("ReadFile: %v, want ErrGone", err)
			}
			for _, bases := range [][]string{{base}, nil} {
				_, err := h.Clean(t.Context(), "abcdefgh", bases, host.CleanOptions{})
				must(t, err)
			}
			must(t, exec.Command("/bin/sh", "-c", host.CacheScript, "zorilla", h.Scratch).Run())

			wantExist(t, false, "", ran, filepath.Join(d.Path(), "boot"))
			wantExist(t, true, base, "files/pack", ".probe.abcdefgh.1", d.Name+"/stderr")
			if disk.CheckDir(d.Path()) == nil {
				t.Error("the pilot's check accepts the directory")
			}

			innocent.Process.Signal(syscall.SIGUSR1)
			innocent.Wait()
			if got := innocent.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGUSR1 {
				t.Errorf("the process in the PID file got the signal %q", got)
			}
		})
	}
}

// startNamedInPIDFile starts a process, and gives it the PID file of an agent in d.
func startNamedInPIDFile(t *testing.T, d host.Dir) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	must(t, cmd.Start())
	stat, err := procstat.Read(cmd.Process.Pid)
	must(t, err)
	file := filepath.Join(d.Path(), "agent-x-"+strconv.Itoa(cmd.Process.Pid))
	must(t, os.WriteFile(file, fmt.Appendln(nil, stat.Start), 0o600))
	return cmd
}

// A cleanup does not claim to have removed the user's own directory, if it has refused to enter it.
func TestCleanReportsExposedDir(t *testing.T) {
	t.Parallel()
	h, base := localHost(t)
	equip(t, h, base)
	must(t, os.Chmod(base, 0o750))

	if left, err := h.Clean(t.Context(), "abcdefgh", h.Bases(), host.CleanOptions{}); len(left.Left) != 1 || err != nil {
		t.Errorf("Clean = %q, %v; want one leftover", left, err)
	}
}

// A probe avoids a path that is taken. It then keeps the session's new directory, even if the usual name becomes free.
func TestProbeAvoidsTakenDir(t *testing.T) {
	t.Parallel()
	for name, take := range takeovers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, _ := localHost(t)
			h.Scratch = t.TempDir()
			must(t, os.Chmod(h.Scratch, 0o770|fs.ModeSetgid))
			probe := func() host.Dir {
				must(t, h.Probe(t.Context(), "abcdefgh", 0, nil))
				must(t, disk.CheckDir(h.Dir().Path()))
				return h.Dir()
			}

			first := probe()
			take(t, first)
			second := probe()
			must(t, os.RemoveAll(first.Base))
			if third := probe(); second == first || third != second {
				t.Errorf("the probes chose %v, %v and %v; want one change", first, second, third)
			}
		})
	}
}
