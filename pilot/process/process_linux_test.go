package process_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

var path = []string{"PATH=/usr/bin:/bin"}

// drain reads the worker's stdout and stderr until EOF.
func drain(p *process.Process) (stdout, stderr string) {
	var wg sync.WaitGroup
	wg.Go(func() {
		b, _ := io.ReadAll(p.Stderr)
		stderr = string(b)
		p.Stderr.Close()
	})
	b, _ := io.ReadAll(p.Stdout)
	p.Stdout.Close()
	wg.Wait()
	return string(b), stderr
}

func start(t *testing.T, sup *process.Supervisor, s process.Spec) *process.Process {
	t.Helper()
	p, err := sup.Start(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func sh(id, script string) process.Spec {
	return process.Spec{ID: id, Argv: []string{"/bin/sh", "-c", script}, Env: path}
}

// exit waits up to 20 seconds for the worker to exit.
func exit(t *testing.T, p *process.Process) process.Exit {
	t.Helper()
	select {
	case <-p.Done():
	case <-time.After(20 * time.Second):
		t.Fatalf("worker %d has not ended within 20 s", p.PID())
	}
	return p.Exit()
}

func TestExit(t *testing.T) {
	for _, tt := range []struct {
		script string
		code   int
		signal syscall.Signal
	}{
		{"exit 0", 0, 0},
		{"exit 3", 3, 0},
		{"exit 255", 255, 0},
		{"kill -KILL $$", -1, syscall.SIGKILL},
		{"kill -SEGV $$", -1, syscall.SIGSEGV},
		{"kill -TERM $$", -1, syscall.SIGTERM},
	} {
		for _, guard := range []string{"guard", "guard-old"} {
			t.Run(guard+"/"+tt.script, func(t *testing.T) {
				sup := openWith(t, process.Config{Slots: 1, Guard: []string{self(), guard}})
				p := start(t, sup, sh("w", "echo out; echo err >&2; "+tt.script))
				out, serr := drain(p)
				e := exit(t, p)
				golden.Check(t, "", e)
				if e.Code != tt.code || e.Signal != tt.signal || e.Killed || e.Err != nil || e.Strays != 0 {
					t.Errorf("exit of %q = %+v, want status %d and signal %d", tt.script, e, tt.code, tt.signal)
				}
				if out != "out\n" || serr != "err\n" {
					t.Errorf("output %q and %q", out, serr)
				}
				if e.CPU == 0 {
					t.Errorf("no resource use in %+v", e)
				}
			})
		}
	}
}

// A worker gets exactly its arguments, environment and directory. It inherits only the standard
// descriptors and the use lock.
func TestWorkerEnvironment(t *testing.T) {
	sup := open(t, 1)
	sb, err := sup.NewWorkDir(0, "w")
	if err != nil {
		t.Fatal(err)
	}
	if err := sb.Root().Mkdir("sub", 0o755); err != nil {
		t.Fatal(err)
	}
	s := sh("w", `pwd; echo "$1|$A"; env | sort | grep -v -e ^PWD -e ^_ -e ^SHLVL -e ^OLDPWD; cd /proc/self/fd; echo *; cat; grep SigIgn /proc/self/status`)
	s.Argv = append(s.Argv, "x", "an argument")
	s.Env = []string{"A=b c", "PATH=/usr/bin:/bin"}
	s.Dir = "sub"
	p := start(t, sup, s)
	out, serr := drain(p)
	want := fmt.Sprintf("%s\nan argument|b c\nA=b c\nPATH=/usr/bin:/bin\n0 1 100 2 3\nSigIgn:\t0000000000000000\n", filepath.Join(sb.Path(), "sub"))
	out = strings.Replace(out, "0 1 10 100 2 3", "0 1 100 2 3", 1) // dash uses descriptor 10 while it reads the directory
	out = strings.Replace(out, "0 1 100 2\n", "0 1 100 2 3\n", 1)
	if out != want || serr != "" {
		t.Errorf("worker saw\n%s%s\nwant\n%s", out, serr, want)
	}
	if e := exit(t, p); !e.Success() {
		t.Errorf("exit %v", e)
	}
}

func TestStdin(t *testing.T) {
	sup := open(t, 1)
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	f.WriteString("from a file\n")
	f.Seek(0, io.SeekStart)
	s := sh("w", "cat")
	s.Stdin = f
	p := start(t, sup, s)
	f.Close()
	if out, _ := drain(p); out != "from a file\n" {
		t.Errorf("got %q", out)
	}
	exit(t, p)

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	s = sh("v", "cat")
	s.Stdin = r
	p = start(t, sup, s)
	r.Close()
	w.WriteString("from a pipe\n")
	w.Close()
	if out, _ := drain(p); out != "from a pipe\n" {
		t.Errorf("got %q", out)
	}
	exit(t, p)
}

// A daemon in another session that holds the output pipe open is killed when its worker exits, so the
// output ends.
func TestDaemonKilled(t *testing.T) {
	for _, guard := range []string{"guard", "guard-old"} {
		t.Run(guard, func(t *testing.T) {
			sup := openWith(t, process.Config{Slots: 1, Guard: []string{self(), guard}})
			p := start(t, sup, process.Spec{ID: "w", Argv: []string{"/bin/sh", "-c", `"$0" daemon >pids; (sleep 1000 &); until [ -s pids ]; do sleep 0.01; done; cat pids; exit 4`, self()}, Env: path})
			out, serr := drain(p)
			e := exit(t, p)
			if e.Code != 4 || e.Strays < 2 || e.Left != 0 {
				t.Errorf("exit %#v, want status 4 and at least two strays; %s", e, serr)
			}
			pid, err := strconv.Atoi(strings.TrimSpace(out))
			if err != nil {
				t.Fatal(err)
			}
			if alive(pid) {
				t.Errorf("daemon %d is still running", pid)
			}
			p = start(t, sup, sh("next", "exit 0"))
			drain(p)
			if e := exit(t, p); !e.Success() || e.Strays != 0 {
				t.Errorf("next worker: %+v", e)
			}
		})
	}
}

// Processes that fork as fast as they can are killed too.
func TestFastForkerKilled(t *testing.T) {
	sup := open(t, 1)
	p := start(t, sup, sh("w", `f() { while :; do (sleep 0.01 &); done; }; f & f & sleep 0.3; exit 0`))
	drain(p)
	if e := exit(t, p); e.Code != 0 || e.Strays < 2 || e.Left != 0 {
		t.Errorf("exit %#v", e)
	}
}

// Daemons that fork and exit every few milliseconds are all killed.
func TestRespawningDaemonsKilled(t *testing.T) {
	sup := open(t, 1)
	p := start(t, sup, sh("w", `f() { if [ $1 -gt 0 ]; then { sleep 0.002; f $(($1 - 1)); } & fi; }
		n=0; while [ $n -lt 30 ]; do f 500 >/dev/null 2>&1; n=$((n + 1)); done`))
	drain(p)
	if e := exit(t, p); e.Code != 0 || e.Strays < 30 || e.Left != 0 {
		t.Errorf("exit %#v", e)
	}
}

// No zombie remains when more orphans have died than a guard reaps in one batch.
func TestManyOrphansReaped(t *testing.T) {
	sup := open(t, 1)
	p := start(t, sup, sh("w", `n=0; while [ $n -lt 600 ]; do (: &); n=$((n + 1)); done`))
	drain(p)
	if e := exit(t, p); e.Code != 0 || e.Left != 0 {
		t.Errorf("exit %#v", e)
	}
	p = start(t, sup, sh("next", `echo $$; cat /proc/$PPID/task/*/children 2>/dev/null`))
	out, _ := drain(p)
	if exit(t, p); len(slices.Compact(strings.Fields(out))) != 1 {
		t.Errorf("the next worker and the children of its guard are %q", out)
	}
}

func TestKill(t *testing.T) {
	sup := open(t, 1)
	begin := func(id, script string) *process.Process {
		p := start(t, sup, sh(id, script))
		if line, err := bufio.NewReader(p.Stdout).ReadString('\n'); line != "up\n" {
			t.Fatalf("%q, %v", line, err)
		}
		return p
	}
	p := begin("polite", `trap 'exit 7' TERM; echo up; while :; do sleep 0.01; done`)
	p.Kill(time.Minute)
	if e := exit(t, p); e.Code != 7 || !e.Killed {
		t.Errorf("polite worker: %+v", e)
	}
	p = begin("stubborn", `trap '' TERM; echo up; while :; do sleep 0.01; done`)
	p.Kill(50 * time.Millisecond)
	if e := exit(t, p); e.Signal != syscall.SIGKILL || !e.Killed {
		t.Errorf("stubborn worker: %+v", e)
	}
	p = begin("shortened", `trap '' TERM; echo up; while :; do sleep 0.01; done`)
	p.Kill(time.Hour)
	p.Kill(0)
	if e := exit(t, p); e.Signal != syscall.SIGKILL || !e.Killed {
		t.Errorf("shortened grace: %+v", e)
	}
	p = begin("stopped", `echo up; kill -STOP $$`)
	p.Kill(time.Minute)
	if e := exit(t, p); e.Signal != syscall.SIGTERM || !e.Killed {
		t.Errorf("stopped worker: %+v", e)
	}
	p.Kill(0) // has no effect on a worker that has exited

	p = begin("whole-tree", `trap '' TERM; (trap '' TERM; while :; do sleep 0.01; done) & echo up; wait; wait`)
	p.Kill(20 * time.Millisecond)
	if e := exit(t, p); !e.Killed {
		t.Errorf("whole tree: %+v", e)
	}
	drain(p) // returns only if the child is dead
}

func TestCannotStart(t *testing.T) {
	sup := open(t, 1)
	for _, tt := range []struct {
		name string
		prep func(*os.Root) error
		spec process.Spec
		is   error
	}{
		{"missing", nil, process.Spec{Argv: []string{"/no/such/program"}}, fs.ErrNotExist},
		{"missing relative path", nil, process.Spec{Argv: []string{"./app"}}, fs.ErrNotExist},
		{"not in path", nil, process.Spec{Argv: []string{"no-such-program"}, Env: path}, fs.ErrNotExist},
		{"not executable", func(r *os.Root) error { return r.WriteFile("app", []byte("#!/bin/sh\n"), 0o644) },
			process.Spec{Argv: []string{"./app"}}, fs.ErrPermission},
		{"directory", func(r *os.Root) error { return r.Mkdir("app", 0o755) },
			process.Spec{Argv: []string{"./app"}}, fs.ErrPermission},
		{"no interpreter", func(r *os.Root) error { return r.WriteFile("app", []byte("#!/no/such/sh\n"), 0o755) },
			process.Spec{Argv: []string{"./app"}}, fs.ErrNotExist},
		{"unknown format", func(r *os.Root) error { return r.WriteFile("app", []byte("hello\n"), 0o755) },
			process.Spec{Argv: []string{"./app"}}, syscall.ENOEXEC},
		{"empty argv", nil, process.Spec{}, nil},
		{"zero byte", nil, process.Spec{Argv: []string{"/bin/true", "a\x00b"}}, nil},
		{"too long", nil, process.Spec{Argv: []string{"/bin/true", strings.Repeat("x", 1<<20)}}, syscall.E2BIG},
		{"far too long", nil, process.Spec{Argv: []string{"/bin/true", strings.Repeat("x", 16<<20)}}, nil},
		{"dir outside", nil, process.Spec{Argv: []string{"/bin/true"}, Dir: "../.."}, nil},
		{"dir missing", nil, process.Spec{Argv: []string{"/bin/true"}, Dir: "d"}, fs.ErrNotExist},
		{"dir links outside", func(r *os.Root) error { return r.Symlink("/etc", "d") },
			process.Spec{Argv: []string{"/bin/true"}, Dir: "d"}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.spec.ID = "w"
			sb, err := sup.NewWorkDir(0, "w")
			if err != nil {
				t.Fatal(err)
			}
			defer sb.Remove()
			if tt.prep != nil {
				if err := tt.prep(sb.Root()); err != nil {
					t.Fatal(err)
				}
			}
			_, err = sup.Start(t.Context(), tt.spec)
			if err == nil || (tt.is != nil && !errors.Is(err, tt.is)) {
				t.Errorf("Start(%.60q) = %.300v, want %v", tt.spec.Argv, err, tt.is)
			}
			golden.Check(t, "", err)
		})
	}
	p := start(t, sup, sh("after", "exit 0"))
	drain(p)
	if e := exit(t, p); !e.Success() {
		t.Errorf("worker after the refused ones: %v", e)
	}
}

func TestInvalidArguments(t *testing.T) {
	sup := open(t, 2)
	for _, id := range []string{"", ".", "..", "a/b", "../x", ".hidden", "-rf", "a b", "ä", strings.Repeat("x", 200)} {
		if _, err := sup.NewWorkDir(0, id); err == nil {
			t.Errorf("NewWorkDir accepted the ID %q", id)
		}
	}
	for _, slot := range []int{-1, 2} {
		if _, err := sup.NewWorkDir(slot, "x"); err == nil {
			t.Errorf("NewWorkDir accepted slot %d", slot)
		}
	}
	if _, err := sup.NewWorkDir(0, "w"); err != nil {
		t.Fatal(err)
	}
	if _, err := sup.NewWorkDir(1, "w"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("second working directory of one ID: %v", err)
	}
	p := start(t, sup, sh("w", "sleep 1000"))
	if _, err := sup.Start(t.Context(), sh("v", "exit 0")); !errors.Is(err, process.ErrBusy) {
		t.Errorf("start in a busy slot: %v", err)
	}
	p.Kill(0)
	exit(t, p)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := sup.Start(ctx, sh("v", "exit 0")); !errors.Is(err, context.Canceled) {
		t.Errorf("start with a cancelled context: %v", err)
	}
}

// Arguments that exceed every buffer between the pilot and the guard arrive intact.
func TestLongArguments(t *testing.T) {
	sup := open(t, 1)
	s := sh("w", `echo "$#" "$20" | wc -c; printf %s "$@" | wc -c`)
	s.Argv = append(s.Argv, "x")
	for range 12 {
		s.Argv = append(s.Argv, strings.Repeat("s", 100_000))
	}
	p := start(t, sup, s)
	out, serr := drain(p)
	if f := strings.Fields(out); len(f) != 2 || f[1] != "1200000" {
		t.Errorf("got %q, %q", out, serr)
	}
	exit(t, p)
}

// Large output arrives complete, and closing the pipe interrupts a read.
func TestOutput(t *testing.T) {
	sup := open(t, 1)
	const size = 32 << 20
	p := start(t, sup, sh("w", fmt.Sprintf("head -c %d /dev/zero", size)))
	begin := time.Now()
	n, err := io.Copy(io.Discard, p.Stdout)
	if n != size || err != nil {
		t.Errorf("read %d bytes, %v; want %d", n, err, size)
	}
	t.Logf("%.0f MB/s", size/1e6/time.Since(begin).Seconds())
	exit(t, p)

	p = start(t, sup, sh("v", "sleep 1000"))
	time.AfterFunc(10*time.Millisecond, func() { p.Stdout.Close() })
	if _, err := p.Stdout.Read(make([]byte, 1)); !errors.Is(err, os.ErrClosed) {
		t.Errorf("read from a pipe that is closed meanwhile: %v", err)
	}
	p.Kill(0)
	exit(t, p)
}

// The working directory can be removed even if the worker has removed permissions or created special
// files.
func TestRemove(t *testing.T) {
	sup := open(t, 1)
	p := start(t, sup, sh("w", `mkdir -p a/b/c; echo x >a/b/c/f; ln -s / a/link; mkfifo a/fifo; chmod 0 a/b/c a/b; chmod 500 a`))
	drain(p)
	exit(t, p)
	if err := p.WorkDir.Remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(p.WorkDir.Path()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the working directory still exists: %v", err)
	}
	if _, err := sup.NewWorkDir(0, "w"); err != nil {
		t.Errorf("same ID again: %v", err)
	}
}

// After Chdir, Root refers to the directory now at that path, even if the program replaced it.
func TestChdir(t *testing.T) {
	sup := open(t, 1)
	for i, c := range []struct {
		does string
		ok   bool
	}{
		{"mkdir d; touch d/new", true},
		{"ln -s / d", false},
		{"rm -r $PWD; ln -s / $PWD", false},
	} {
		p := start(t, sup, sh("w"+strconv.Itoa(i), c.does))
		drain(p)
		exit(t, p)
		err := p.WorkDir.Chdir("d")
		if err == nil {
			_, err = p.WorkDir.Root().Stat("new")
		}
		if (err == nil) != c.ok {
			t.Errorf("%s: got %v", c.does, err)
		}
	}
}

// Many launches leak no descriptors or processes.
func TestNoLeak(t *testing.T) {
	sup := open(t, 1)
	count := func() int {
		e, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			t.Fatal(err)
		}
		return len(e)
	}
	guardFDs := func() int {
		e, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", sup.GuardPIDs()[0]))
		if err != nil {
			t.Fatal(err)
		}
		return len(e)
	}
	once := func(id string) {
		s := sh(id, "sleep 1000 & exit 0")
		s.Stdin, _ = os.Open("/dev/zero")
		defer s.Stdin.Close()
		p := start(t, sup, s)
		drain(p)
		if e := exit(t, p); e.Strays != 1 {
			t.Fatalf("%+v", e)
		}
		if err := p.WorkDir.Remove(); err != nil {
			t.Fatal(err)
		}
		sup.Start(t.Context(), process.Spec{ID: id, Argv: []string{"/no/such/program"}}) // a failed start must not leak either
	}
	once("first")
	fds := count()
	gfds := guardFDs()
	for i := range 200 {
		once("w" + strconv.Itoa(i))
	}
	if n := count(); n > fds+2 {
		t.Errorf("%d descriptors after 200 launches, %d before", n, fds)
	}
	if n := guardFDs(); n != gfds {
		t.Errorf("%d descriptors in the guard after 200 launches, %d before", n, gfds)
	}
	guard := sup.GuardPIDs()[0]
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", guard, guard)); err == nil && len(b) > 0 {
		t.Errorf("guard has children: %s", b)
	}
}

func TestClose(t *testing.T) {
	root := filepath.Join(t.TempDir(), "pilot")
	sup, err := process.Open(process.Config{Root: root, Guard: guardCommand(), Slots: 2})
	if err != nil {
		t.Fatal(err)
	}
	p := start(t, sup, sh("w", `trap '' TERM; echo up; while :; do sleep 0.01; done`))
	bufio.NewReader(p.Stdout).ReadString('\n')
	guards := sup.GuardPIDs()
	if err := sup.Close(); err != nil {
		t.Error(err)
	}
	if e := exit(t, p); e.Signal != syscall.SIGKILL || !e.Killed {
		t.Errorf("exit %#v", e)
	}
	for _, g := range guards {
		if alive(g) {
			t.Errorf("guard %d is still running", g)
		}
	}
	if _, err := os.Lstat(root); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the root still exists: %v", err)
	}
	if _, err := sup.Start(t.Context(), sh("x", "exit 0")); !errors.Is(err, process.ErrClosed) {
		t.Errorf("start after close: %v", err)
	}
	if err := sup.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
}
