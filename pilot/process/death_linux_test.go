package process_test

import (
	"bufio"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// victim is a pilot in a separate process, which a test kills.
type victim struct {
	*exec.Cmd
	root           string
	workers, guard []int
}

func newVictim(t *testing.T, parent string) *victim {
	t.Helper()
	v := &victim{root: filepath.Join(parent, "victim")}
	v.Cmd = exec.Command(self(), "pilot", v.root)
	v.Stderr = os.Stderr
	stdin, err := v.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := v.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		v.Process.Kill()
		v.Wait()
	})
	for r := bufio.NewScanner(out); r.Scan() && r.Text() != "ready"; {
		kind, num, _ := strings.Cut(r.Text(), " ")
		pid, err := strconv.Atoi(num)
		if err != nil {
			t.Fatalf("unexpected output of the pilot: %q", r.Text())
		}
		if kind == "guard" {
			v.guard = append(v.guard, pid)
		} else {
			v.workers = append(v.workers, pid)
		}
	}
	if len(v.workers) != 6 || len(v.guard) != 3 {
		t.Fatalf("pilot has workers %v and guards %v, want 6 and 3", v.workers, v.guard)
	}
	return v
}

func (v *victim) checkNoShortDirs(t *testing.T) {
	t.Helper()
	if left, _ := os.ReadDir(filepath.Dir(v.root)); len(left) > 0 {
		t.Errorf("the directories %v remain beside the root", left)
	}
}

func noneAlive(pids ...int) func() bool {
	return func() bool {
		for _, p := range pids {
			if alive(p) {
				return false
			}
		}
		return true
	}
}

func gone(path string) func() bool {
	return func() bool {
		_, err := os.Lstat(path)
		return errors.Is(err, fs.ErrNotExist)
	}
}

func TestPilotKilled(t *testing.T) {
	v := newVictim(t, t.TempDir())
	if cleaned, err := process.RemoveStale(v.root); len(cleaned) > 0 || err != nil {
		t.Errorf("RemoveStale with a live pilot = %v, %v", cleaned, err)
	}
	if !gone(v.root)() != true || !alive(v.workers[0]) {
		t.Error("RemoveStale removed files or processes of a live pilot")
	}
	v.Process.Kill()
	v.Wait()
	eventually(t, "all processes gone", noneAlive(append(v.workers, v.guard...)...))
	eventually(t, "root removed", gone(v.root))
	v.checkNoShortDirs(t)
	eventually(t, "control groups removed", noGroups(v.Process.Pid))
}

// If a pilot and its guards die together, RemoveStale cleans up after them.
func TestAllKilled(t *testing.T) {
	v := newVictim(t, t.TempDir())
	v.Process.Signal(syscall.SIGSTOP) // otherwise the pilot would start to clean up
	for _, g := range v.guard {
		syscall.Kill(g, syscall.SIGKILL)
	}
	v.Process.Kill()
	v.Wait()
	eventually(t, "guards gone", noneAlive(v.guard...))
	if gone(v.root)() {
		t.Fatal("the root was removed before RemoveStale ran")
	}
	cleaned, err := process.RemoveStale(filepath.Join(filepath.Dir(v.root), "mine"))
	if err != nil || len(cleaned) != 1 || cleaned[0] != v.root {
		t.Errorf("RemoveStale = %v, %v; want %s", cleaned, err, v.root)
	}
	eventually(t, "last threads of the workers gone", noneAlive(v.workers...))
	if !gone(v.root)() {
		t.Errorf("%s still exists", v.root)
	}
	v.checkNoShortDirs(t)
	eventually(t, "control groups removed", noGroups(v.Process.Pid))
}

// Open accepts the root of a dead pilot, and empties it.
func TestOpenDeadRoot(t *testing.T) {
	v := newVictim(t, t.TempDir())
	if _, err := process.Open(process.Config{Root: v.root, Guard: guardCommand(), Slots: 1}); !errors.Is(err, process.ErrInUse) {
		t.Errorf("root of a live pilot: %v", err)
	}
	v.Process.Signal(syscall.SIGSTOP)
	for _, g := range v.guard {
		syscall.Kill(g, syscall.SIGKILL)
	}
	v.Process.Kill()
	v.Wait()
	eventually(t, "guards gone", noneAlive(v.guard...))
	openWith(t, process.Config{Root: v.root, Slots: 1})
	eventually(t, "last threads of the workers gone", noneAlive(v.workers...))
	if left, _ := filepath.Glob(filepath.Join(v.root, "slot-*")); len(left) > 0 {
		t.Errorf("slot directories remain in the root: %v", left)
	}
}

// If a guard dies, its worker is lost and the worker's daemons are killed. Other slots are not affected,
// and the next worker gets a new guard.
func TestGuardKilled(t *testing.T) {
	sup := open(t, 2)
	bystander := start(t, sup, process.Spec{Slot: 1, ID: "by", Argv: []string{"/bin/sh", "-c", "setsid sleep 1000 & exec sleep 1000"}, Env: path})
	other := sup.GuardPIDs()[0]
	child := exec.Command("sleep", "1000") // a child of the pilot, not of a guard
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		child.Process.Kill()
		child.Wait()
	}()
	for i := range 3 {
		p := start(t, sup, process.Spec{ID: "w" + strconv.Itoa(i), Argv: []string{"/bin/sh", "-c", `"$0" daemon; sleep 1000`, self()}, Env: path})
		line, err := bufio.NewReader(p.Stdout).ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		daemon, err := strconv.Atoi(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range sup.GuardPIDs() {
			if g != other {
				syscall.Kill(g, syscall.SIGKILL)
			}
		}
		e := exit(t, p)
		if !errors.Is(e.Err, process.ErrLost) || e.Code != -1 || e.Killed {
			t.Errorf("exit %#v, want ErrLost", e)
		}
		eventually(t, "last threads of worker and daemon gone", noneAlive(daemon, p.PID()))
		drain(p)
	}
	p := start(t, sup, sh("next", "exit 0"))
	drain(p)
	if e := exit(t, p); !e.Success() {
		t.Errorf("next worker: %v", e)
	}
	for _, g := range sup.GuardPIDs() { // the death of an idle guard must not affect the next worker
		if g != other {
			syscall.Kill(g, syscall.SIGKILL)
			eventually(t, "guard's death noticed", func() bool { return !slices.Contains(sup.GuardPIDs(), g) })
		}
	}
	p = start(t, sup, sh("after", "exit 0"))
	drain(p)
	if e := exit(t, p); !e.Success() {
		t.Errorf("worker after an idle guard's death: %v", e)
	}
	if !alive(bystander.PID()) || !alive(other) {
		t.Error("the other slot's worker or guard was killed")
	}
	if !alive(child.Process.Pid) {
		t.Error("a child of the pilot was killed")
	}
	bystander.Kill(0)
	if e := exit(t, bystander); e.Signal != syscall.SIGKILL {
		t.Errorf("bystander: %+v", e)
	}
}

func TestUnsafeRoot(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct {
		name string
		prep func(path string) error
	}{
		{"group", func(p string) error { return errors.Join(os.Mkdir(p, 0o700), os.Chmod(p, 0o750)) }},
		{"world", func(p string) error { return errors.Join(os.Mkdir(p, 0o700), os.Chmod(p, 0o701)) }},
		{"link", func(p string) error { return errors.Join(os.Mkdir(p+".d", 0o700), os.Symlink(p+".d", p)) }},
		{"file", func(p string) error { return os.WriteFile(p, nil, 0o600) }},
		{"foreign", func(p string) error { return errors.Join(os.Mkdir(p, 0o700), os.Chown(p, 65534, 65534)) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.name == "foreign" && os.Geteuid() != 0 {
				t.Skip("only root can change a directory's owner")
			}
			root := filepath.Join(dir, tt.name)
			if err := tt.prep(root); err != nil {
				t.Fatal(err)
			}
			_, err := process.Open(process.Config{Root: root, Guard: guardCommand(), Slots: 1})
			if !errors.Is(err, process.ErrUnsafeRoot) {
				t.Errorf("Open = %v, want %v", err, process.ErrUnsafeRoot)
			}
			golden.Check(t, "", err, dir, "DIR")
			if cleaned, err := process.RemoveStale(root); len(cleaned) > 0 || err != nil {
				t.Errorf("RemoveStale = %v, %v", cleaned, err)
			}
		})
	}
	if _, err := process.Open(process.Config{Root: filepath.Join(dir, "no", "parent"), Guard: guardCommand(), Slots: 1}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open without a parent: %v", err)
	}
	for _, cfg := range []process.Config{{}, {Root: "x"}, {Root: "x", Slots: -1}, {Root: "x", Slots: 1 << 20}, {Root: "x", Slots: 1}} {
		if _, err := process.Open(cfg); err == nil {
			t.Errorf("Open(%+v) succeeded", cfg)
		}
	}
}

// RemoveStale does not remove directories without a supervisor's lock file, or unknown files in a root.
func TestRemoveStaleSkipsForeignFiles(t *testing.T) {
	dir := t.TempDir()
	precious := filepath.Join(dir, "precious")
	os.Mkdir(precious, 0o700)
	os.MkdirAll(filepath.Join(precious, "slot-0"), 0o700)
	v := newVictim(t, dir)
	mine := filepath.Join(v.root, "mine")
	os.WriteFile(mine, []byte("x"), 0o600)
	v.Process.Kill()
	v.Wait()
	eventually(t, "guards gone", noneAlive(v.guard...))
	if cleaned, err := process.RemoveStale(v.root); err != nil || len(cleaned) > 0 {
		t.Errorf("RemoveStale = %v, %v", cleaned, err)
	}
	left, _ := filepath.Glob(filepath.Join(v.root, "*"))
	if len(left) != 1 || left[0] != mine {
		t.Errorf("in the root: %v, want %s only", left, mine)
	}
	if gone(filepath.Join(precious, "slot-0"))() {
		t.Error("RemoveStale removed a directory that no supervisor created")
	}
}

// Start gives up on an unresponsive guard after StartTimeout, or when its context ends. A guard that does
// not read its orders is replaced.
func TestGuardStopped(t *testing.T) {
	const limit = time.Second
	sup := openWith(t, process.Config{Slots: 1, StartTimeout: limit})
	run := func(args ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			p, err := sup.Start(ctx, process.Spec{ID: "w", Argv: append([]string{"/bin/true"}, args...)})
			if err != nil {
				return err
			}
			drain(p)
			return p.Exit().Err
		}
	}
	long := slices.Repeat([]string{strings.Repeat("x", 100<<10)}, 15) // larger than the socket's buffer
	for _, tt := range []struct {
		name  string
		start func(context.Context) error
		give  time.Duration
		want  string
	}{
		{name: "no reply", start: run(), give: time.Hour, want: limit.String()},
		{name: "caller gives up", start: run(), give: 10 * time.Millisecond, want: context.DeadlineExceeded.Error()},
		{name: "socket buffer full", start: run(long...), give: time.Hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sb, err := sup.NewWorkDir(0, "w")
			if err != nil {
				t.Fatal(err)
			}
			defer sb.Remove()
			stopped := sup.GuardPIDs()[0]
			syscall.Kill(stopped, syscall.SIGSTOP)
			ctx, cancel := context.WithTimeout(t.Context(), tt.give)
			defer cancel()
			err = tt.start(ctx)
			if (tt.want == "" && err != nil) || (tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want))) {
				t.Errorf("start = %.300v, want %q", err, tt.want)
			}
			if alive(stopped) {
				t.Errorf("guard %d is still running", stopped)
			}
		})
	}
	if err := run()(t.Context()); err != nil {
		t.Errorf("next worker: %v", err)
	}
}
