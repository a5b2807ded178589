package vm

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
)

// TestMain lets the test binary act as a guard and as a stub.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "guard" {
		os.Exit(process.GuardMain(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == Subcommand {
		os.Exit(Main(os.Args[2:]))
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0")
	os.Exit(m.Run())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openSupervisor(t *testing.T) *process.Supervisor {
	s := must(process.Open(process.Config{Root: filepath.Join(t.TempDir(), "root"), Slots: 2, Guard: []string{must(os.Executable()), "guard"}}))
	t.Cleanup(func() { s.Close() })
	return s
}

// A testVM is a machine whose agent runs in this process, with a temporary directory as its root.
type testVM struct {
	*Machine
	t      *testing.T
	dir    string // the worker's directory on the host
	mirror string // the same directory in the VM
	root   string
}

func newTestVM(t *testing.T) *testVM {
	v := &testVM{Machine: newMachine(), t: t, dir: t.TempDir(), root: t.TempDir()}
	v.mirror = filepath.Join(v.root, v.dir)
	supervisor := openSupervisor(t)
	host, vm := net.Pipe()
	var agent sync.WaitGroup
	agent.Go(func() { serveHost(t.Context(), vm, v.root, supervisor) })
	check(t, v.connect(host, filepath.Join(t.TempDir(), "stubs"), must(os.Executable())))
	t.Cleanup(func() {
		v.Close()
		agent.Wait()
	})
	return v
}

// stub returns the stub of a shell script in the VM.
func (v *testVM) stub(script string) *exec.Cmd {
	return v.stubOf(command.Stub{Argv: []string{"/bin/sh", "-c", script}})
}

func (v *testVM) stubOf(stub command.Stub) *exec.Cmd {
	argv := v.Command(stub, 0)
	cmd := exec.CommandContext(v.t.Context(), argv[0], argv[1:]...)
	cmd.Dir = v.dir
	cmd.Env = append(process.Escape(os.Environ()), "GORACE=atexit_sleep_ms=0")
	return cmd
}

// start starts a script, and waits for its first line of output.
func (v *testVM) start(cmd *exec.Cmd) (line string) {
	stdout := must(cmd.StdoutPipe())
	check(v.t, cmd.Start())
	return strings.TrimSpace(must(bufio.NewReader(stdout).ReadString('\n')))
}

func TestCommand(t *testing.T) {
	v := newTestVM(t)
	check(t, os.WriteFile(filepath.Join(v.dir, "in"), []byte("input\n"), 0o600))
	check(t, v.Push(t.Context(), v.dir))
	cmd := v.stub(`cat; echo "$VALUE"; pwd -P; echo problem >&2; echo result >out; exit 7`)
	cmd.Env = append(cmd.Env, process.Escape([]string{"VALUE=\xff"})...)
	cmd.Stdin = must(os.Open(filepath.Join(v.dir, "in")))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, _ := cmd.Output()
	if want := "input\n\xff\n" + v.mirror + "\n"; string(stdout) != want || stderr.String() != "problem\n" || cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("got %q, %q and %v, want %q, a problem and status 7", stdout, &stderr, cmd.ProcessState, want)
	}
	check(t, v.Pull(t.Context(), v.dir))
	if got := string(must(os.ReadFile(filepath.Join(v.dir, "out")))); got != "result\n" {
		t.Errorf("the result is %q", got)
	}
}

// A command can start outside the mirrored directories. Only the files that it leaves there are reported.
func TestDiscardedFiles(t *testing.T) {
	v := newTestVM(t)
	check(t, v.Push(t.Context(), v.dir))
	check(t, v.Clear(t.Context(), "/scratch"))
	report := must(os.Create(filepath.Join(t.TempDir(), "report")))
	defer report.Close()

	script := `mkdir .cache; for file in lost .cache/file ../scratch/file "$0/result"; do echo data >"$file"; done`
	check(t, v.stubOf(command.Stub{Argv: []string{"/bin/sh", "-ec", script, v.mirror}, Dir: "/output", Discarded: report.Name()}).Run())
	if got, want := discarded.Take(report), []string{"/output/lost"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Only large directories wait for the next full search.
func TestDiskWatchCatchesUp(t *testing.T) {
	w := &diskWatch{root: t.TempDir()}
	check(t, os.Mkdir(w.root+"/small", 0o700))
	for i := range maxQuickEntries {
		check(t, os.MkdirAll(filepath.Join(w.root, "large", strings.Repeat("d", i+1)), 0o700))
	}
	w.begin()
	w.report()

	w.since = time.Now().Add(-time.Hour)
	w.next = time.Now().Add(time.Hour)
	check(t, os.WriteFile(w.root+"/large/a", []byte("data"), 0o600))
	check(t, os.WriteFile(w.root+"/small/a", []byte("data"), 0o600))
	if got := string(w.report()); got != "/small/a\x00" {
		t.Errorf("got %q during the pause", got)
	}

	w.next = time.Time{}
	w.begin()
	if got := string(w.report()); got != "/large/a\x00/small/a\x00" {
		t.Errorf("got %q after the pause", got)
	}
}

func TestDiskWatchFindsFilesBesideProject(t *testing.T) {
	w := &diskWatch{root: t.TempDir(), next: time.Now().Add(time.Hour)} // even between two searches of the disk
	project := "/tmp/worker/" + staging.ProjectDir
	w.ignore(project)
	w.begin()
	check(t, os.MkdirAll(w.root+project, 0o700))
	check(t, os.WriteFile(w.root+project+"/result", []byte("data"), 0o600))
	check(t, os.WriteFile(w.root+"/tmp/worker/beside", []byte("data"), 0o600))
	if got := string(w.report()); got != "/tmp/worker/beside\x00" {
		t.Errorf("got the report %q", got)
	}
}

func TestSignals(t *testing.T) {
	v := newTestVM(t)
	cmd := v.stub(`trap 'ulimit -c 0; kill -SEGV $$' TERM; echo ready; sleep 100 & wait`)
	v.start(cmd)
	check(t, cmd.Process.Signal(syscall.SIGTERM))
	cmd.Wait()
	if got := cmd.ProcessState.Sys().(syscall.WaitStatus); got.Signal() != syscall.SIGSEGV {
		t.Errorf("the stub ended with %v, want SIGSEGV", cmd.ProcessState)
	}
}

func TestKilledStubLeavesNoProcess(t *testing.T) {
	v := newTestVM(t)
	cmd := v.stub(`setsid sleep 100 & echo $!; wait`)
	daemon := v.start(cmd)
	check(t, cmd.Process.Kill())
	cmd.Wait()
	must(v.Wait(t.Context(), cmd.Process.Pid))
	if _, err := os.Stat("/proc/" + daemon); err == nil {
		t.Errorf("process %s still exists", daemon)
	}
}

// The Python pool uses a worker's standard input in both directions.
func TestSocketAsStdin(t *testing.T) {
	v := newTestVM(t)
	ours, theirs, err := socketPair()
	check(t, err)
	cmd := v.stub(`read -r word; echo "got $word" >&0`)
	cmd.Stdin = theirs
	check(t, cmd.Start())
	theirs.Close()
	must(io.WriteString(ours, "hello\n"))
	if got := string(must(io.ReadAll(ours))); got != "got hello\n" {
		t.Errorf("got %q", got)
	}
	check(t, cmd.Wait())
}

// A command may write to its standard input and exit before the stub has connected to that socket.
func TestEarlyWriteToStdin(t *testing.T) {
	v := newTestVM(t)
	ours, theirs, err := socketPair()
	check(t, err)
	cmd := v.stub(`echo early >&0`)
	cmd.Stdin = theirs
	check(t, cmd.Run())
	theirs.Close()
	if got := string(must(io.ReadAll(ours))); got != "early\n" {
		t.Errorf("got %q", got)
	}
}

func TestServe(t *testing.T) {
	v := newTestVM(t)
	check(t, v.Serve(t.Context(), "/service", func(context.Context) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			io.WriteString(ours, "greeting")
			ours.Close()
		}()
		return theirs, nil
	}))
	conn := must(system.DialUnix(t.Context(), filepath.Join(v.root, "service")))
	defer conn.Close()
	if got := string(must(io.ReadAll(conn))); got != "greeting" {
		t.Errorf("got %q", got)
	}
}

func TestDial(t *testing.T) {
	v := newTestVM(t)
	l := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer l.Close()
	conn := must(v.Dial(t.Context(), l.Addr().(*net.TCPAddr).AddrPort().Port()))
	must(io.WriteString(conn, "request"))
	conn.Close()
	accepted := must(l.Accept())
	defer accepted.Close()
	if got := string(must(io.ReadAll(accepted))); got != "request" {
		t.Errorf("got %q", got)
	}
}

// The VM's platform becomes part of a path on the host.
func TestHostilePlatform(t *testing.T) {
	host, vm := net.Pipe()
	go wire.WriteValue(vm, hello{Env: wire.Arguments{}.Encode(), Platform: "../../escape"})
	m := newMachine()
	defer m.Close()
	if err := m.connect(host, filepath.Join(t.TempDir(), "stubs"), ""); !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("got %v, want %v", err, wire.ErrInvalid)
	}
}

func TestBootFailures(t *testing.T) {
	supervisor := openSupervisor(t)
	for name, c := range map[string]struct {
		script  string // replaces QEMU
		timeout time.Duration
		want    error
		output  string
	}{
		"silent":   {`printf '\033[2Jfirst\r\nlast\a\r\n'; exec sleep 100`, 300 * time.Millisecond, ErrNoAgent, ""},
		"chatty":   {`while echo; do sleep 0.01; done`, 100 * time.Millisecond, ErrNoAgent, ""},
		"poweroff": {`printf '\033[2Jfirst\r\nlast\a\r\n'`, time.Minute, ErrPoweredOff, "| first\n  | last"},
		"failure":  {`echo no such device >&2; exit 1`, time.Minute, ErrStopped, "no such device"},
	} {
		t.Run(name, func(t *testing.T) {
			var qemu *process.Process
			_, err := Boot(t.Context(), &Config{
				Dir:      t.TempDir(),
				Program:  os.DevNull,
				Hardware: &Hardware{Disks: []Disk{{Size: 512}}},
				Timeout:  c.timeout,
				Start: func(ctx context.Context, spec process.Spec) (_ *process.Process, err error) {
					spec.ID = name
					spec.Argv = []string{"/bin/sh", "-c", c.script}
					qemu, err = supervisor.Start(ctx, spec)
					return qemu, err
				},
			})
			if errors.Is(err, ErrNoFirmware) {
				t.Skip(err)
			}
			if !errors.Is(err, c.want) || !strings.HasSuffix(err.Error(), c.output) {
				t.Errorf("got %q, want %q ending with %q", err, c.want, c.output)
			}
			select {
			case <-qemu.Done():
			default:
				t.Error("QEMU still runs")
			}
		})
	}
}
