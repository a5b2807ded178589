//go:build linux

package openssh_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

func TestMain(m *testing.M) {
	if status, isHelper := openssh.Role(); isHelper {
		os.Exit(status)
	}
	os.Exit(testbed.Main(m))
}

// self returns the path of the test binary, which also acts as ssh's helper. See TestMain.
func self(t testing.TB) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// client returns a backend that runs ssh in the network of the farm's client.
func client(t testing.TB, f *testbed.Farm) openssh.Backend {
	t.Helper()
	var args []string
	for _, w := range f.Command(t.Context(), "ssh").Args {
		args = append(args, shellquote.Word(w))
	}
	path := filepath.Join(t.TempDir(), "ssh")
	script := "#!/bin/sh\nexec " + strings.Join(args, " ") + ` "$@"` + "\n"
	if err := gattest.WriteProgram(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return openssh.Backend{Program: path, Self: self(t)}
}

// home creates a home directory whose ssh configuration lists the farm's hosts. The lines in config take
// precedence.
func home(t testing.TB, f *testbed.Farm, config ...string) string {
	t.Helper()
	dir := t.TempDir()
	own := filepath.Join(dir, ".ssh")
	if err := os.Mkdir(own, 0o700); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(config, "\n") + "\nHost *\nInclude " + f.SSHConfig + "\n"
	if err := os.WriteFile(filepath.Join(own, "config"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func target(alias, home string) gat.Target {
	return gat.Target{Site: "test", URL: &url.URL{Scheme: "openssh", Host: alias}, Home: home}
}

func open(t testing.TB, b openssh.Backend, to gat.Target) gat.Login {
	t.Helper()
	l, err := b.Open(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestConformance(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	b := client(t, f)
	gattest.Test(t, gattest.Harness{
		Dir:          f.Bastion.TempDir(t),
		Find:         gattest.Processes,
		Foreign:      "4000000000.1.00000000",
		MissesStrays: true,
		Inner:        f.Inner1.Name,
		Open:         func(t testing.TB) gat.Login { return open(t, b, target(f.Bastion.Name, home(t, f))) },
		Break: func(t testing.TB, l gat.Login) {
			path, _ := openssh.Socket(l)
			if err := endMaster(f, path); err != nil {
				t.Fatal(err)
			}
		},
	})
}

// hostOf returns the ssh configuration for h under the name alias, followed by lines.
func hostOf(alias string, h *testbed.Host, lines ...string) string {
	return "Host " + alias + "\nHostName " + h.Addr + "\nUser " + h.User + "\nHostKeyAlias " + h.Name + "\n" + strings.Join(lines, "\n") + "\n"
}

// master opens a ControlMaster as a user would, and returns the ssh configuration for it and its socket.
func master(t testing.TB, f *testbed.Farm, alias string, h *testbed.Host) (config, path string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "cm") //nolint:usetesting // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path = filepath.Join(dir, "%r@%h")
	cmd := f.Command(t.Context(), "ssh", "-F", f.SSHConfig, "-M", "-S", path, "-f", "-N", h.Name)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("open a master: %v: %s", err, out)
	}
	found, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("sockets of the master: %q, %v", found, err)
	}
	t.Cleanup(func() { endMaster(f, found[0]) })
	return hostOf(alias, h, "ControlMaster auto", "ControlPath "+found[0], "PubkeyAuthentication no"), found[0]
}

// endMaster makes the master at path exit, with ssh -O exit.
func endMaster(f *testbed.Farm, path string) error {
	return f.Command(context.Background(), "ssh", "-F", "/dev/null", "-S", path, "-O", "exit", "x").Run()
}

// A login uses the user's open master, needs no key and no prompt, and leaves the master open.
// The test counts the logins of a shared host, so it does not run in parallel.
func TestUsesOpenMaster(t *testing.T) {
	f := testbed.Shared(t)
	config, path := master(t, f, "mine", f.Bastion)
	before, err := f.Bastion.LoginCount(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	to := target("mine", home(t, f, config))
	prompted := 0
	to.Prompted = func(context.Context) { prompted++ }
	to.Ask = func(_ context.Context, _, question string, _ bool) (string, error) {
		t.Errorf("unexpected prompt %q", question)
		return "", errors.New("no")
	}
	b := client(t, f)
	l := open(t, b, to)
	if out, _, _ := gattest.Output(t, l, "hostname"); strings.TrimSpace(out) != f.Bastion.Name {
		t.Errorf("logged in to %q", out)
	}
	if used, own := openssh.Socket(l); own || used != path {
		t.Errorf("the login uses the socket %s (started by the backend: %v), want the user's socket %s", used, own, path)
	}
	if prompted != 1 {
		t.Error("Target.Prompted was not called exactly once")
	}
	in, err := l.(gat.Inward).Inner(t.Context(), f.Inner1.Name, nil)
	if err != nil {
		t.Fatal(err)
	}
	if out, _, _ := gattest.Output(t, in, "hostname"); strings.TrimSpace(out) != f.Inner1.Name {
		t.Errorf("logged in to %q", out)
	}
	in.Close()
	// The user's master does not report why a forwarded connection failed.
	if _, err := l.(gat.Forwarder).Forward(t.Context(), "tcp", "localhost:9"); gat.ClassOf(err) != gat.Transient || errors.Is(err, gat.ErrForwarding) {
		t.Errorf("forwarding to a closed port: got class %v, %v", gat.ClassOf(err), err)
	}
	l.Close()
	if after, err := f.Bastion.LoginCount(t.Context()); err != nil || after != before {
		t.Errorf("the server counted %d new logins (%v), want 0", after-before, err)
	}
	again := open(t, b, to)
	if err := endMaster(f, path); err != nil {
		t.Fatalf("closing the login also closed the user's master: %v", err)
	}
	select {
	case <-again.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the login did not detect that the user's master exited")
	}
	if err := again.Err(); gat.ClassOf(err) != gat.Transient || !strings.Contains(err.Error(), "ControlMaster") {
		t.Errorf("%v", err)
	}
	strict, _ := master(t, f, "strict", f.NoForward)
	no := open(t, b, target("strict", home(t, f, strict)))
	if _, err := no.(gat.Forwarder).Forward(t.Context(), "tcp", f.Inner3.Addr+":22"); !errors.Is(err, gat.ErrForwarding) {
		t.Errorf("got %v, want ErrForwarding", err)
	}
	// The master is gone, and the configuration disables keys.
	to.Ask = nil
	gattest.Refused(t, b, to, gat.Denied, "Permission denied", "ssh mine")
}

// If no master responds at the configured ControlPath, the backend starts its own.
func TestUnresponsiveMasterIsIgnored(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	dir, err := os.MkdirTemp("", "cm") //nolint:usetesting // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	dead := filepath.Join(dir, "dead")
	notMaster, err := net.Listen("unix", filepath.Join(dir, "deaf"))
	if err != nil {
		t.Fatal(err)
	}
	defer notMaster.Close()
	go func() { // exits when the listener is closed
		for {
			c, err := notMaster.Accept()
			if err != nil {
				return
			}
			c.Write([]byte("SSH-2.0-what is this\r\n"))
		}
	}()
	if err := os.WriteFile(dead, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dead, notMaster.Addr().String(), filepath.Join(dir, "none")} {
		l := open(t, client(t, f), target("bastion", home(t, f, "Host bastion", "ControlPath "+path)))
		if _, own := openssh.Socket(l); !own {
			t.Errorf("the backend used %s as a master", path)
		}
		gattest.Output(t, l, "true")
	}
}

// The master exits when the process that logged in is killed.
func TestMasterExitsWithKilledProcess(t *testing.T) {
	t.Parallel()
	const role = "ZORILLA_OPENSSH_KILLED"
	if where := os.Getenv(role); where != "" {
		program, rest, _ := strings.Cut(where, "\n")
		alias, dir, _ := strings.Cut(rest, "\n")
		l, err := openssh.Backend{Program: program, Self: self(t)}.Open(context.Background(), target(alias, dir))
		if err != nil {
			t.Fatal(err)
		}
		path, _ := openssh.Socket(l)
		fmt.Println("socket " + path)
		select {}
	}
	f := testbed.Shared(t)
	b := client(t, f)
	cmd := exec.CommandContext(t.Context(), self(t), "-test.run=^TestMasterExitsWithKilledProcess$")
	cmd.Env = append(os.Environ(), role+"="+b.Program+"\nbastion\n"+home(t, f))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	path, ok := strings.CutPrefix(strings.TrimSpace(line), "socket ")
	if !ok {
		t.Fatalf("%q, %v", line, err)
	}
	if len(gattest.Processes(path)) == 0 {
		t.Fatal("no process has the socket in its arguments, so this test cannot find the master")
	}
	cmd.Process.Kill()
	cmd.Wait()
	eventually(t, "the master has exited and its directory is removed", func() bool {
		_, err := os.Stat(filepath.Dir(path))
		return os.IsNotExist(err) && len(gattest.Processes(path)) == 0
	})
}

// waitTimeout is how long a test waits for an expected event.
const waitTimeout = 30 * time.Second

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(waitTimeout); !holds(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%s: still not true after %v", what, waitTimeout)
		}
	}
}

func TestClose(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	l := open(t, client(t, f), target("bastion", home(t, f)))
	path, _ := openssh.Socket(l)
	if info, err := os.Stat(filepath.Dir(path)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the socket's directory has mode %v (%v), want 0700", info.Mode(), err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Dir(path)); !os.IsNotExist(err) {
		t.Errorf("the socket's directory still exists after Close: %v", err)
	}
	if left := gattest.Processes(path); len(left) > 0 {
		t.Errorf("processes still run after Close: %q", left)
	}
}

func TestForward(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	b := client(t, f)
	l := open(t, b, target("bastion", home(t, f)))
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	conn, err := l.(gat.Forwarder).Forward(ctx, "tcp", f.Inner1.Addr+":22")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(line, "SSH-2.0-") {
		t.Errorf("%q, %v", line, err)
	}
	conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read after the deadline: got %v, want ErrDeadlineExceeded", err)
	}

	socket := f.Bastion.TempDir(t) + "/socket"
	p, err := l.(gat.Runner).Run(ctx, gat.Command{Argv: []string{"python3", "-c", `
import socket, sys
s = socket.socket(socket.AF_UNIX)
s.bind(sys.argv[1])
s.listen()
print("up", flush=True)
c, _ = s.accept()
data = b""
while True:
    more = c.recv(100)
    if not more: break
    data += more
c.sendall(data.upper())
`, socket}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if line, err := bufio.NewReader(p.Stdout()).ReadString('\n'); line != "up\n" {
		t.Skipf("no python3 on the host: %q, %v", line, err)
	}
	up, err := l.(gat.Forwarder).Forward(ctx, "unix", socket)
	if errors.Is(err, gat.ErrCannot) {
		t.Log(err)
	} else if err != nil {
		t.Error(err)
	} else {
		defer up.Close()
		io.WriteString(up, "hello")
		up.(interface{ CloseWrite() error }).CloseWrite()
		if out, err := io.ReadAll(up); string(out) != "HELLO" {
			t.Errorf("%q, %v", out, err)
		}
	}

	for address, class := range map[string]gat.Class{f.Inner1.Addr + ":9": gat.Transient, "nowhere": gat.Invalid} {
		if _, err := l.(gat.Forwarder).Forward(ctx, "tcp", address); gat.ClassOf(err) != class || errors.Is(err, gat.ErrForwarding) {
			t.Errorf("%s: class %v, %v", address, gat.ClassOf(err), err)
		}
	}
	no := open(t, b, target("noforward", home(t, f)))
	if _, err := no.(gat.Forwarder).Forward(ctx, "tcp", f.Inner3.Addr+":22"); !errors.Is(err, gat.ErrForwarding) {
		t.Errorf("got %v, want ErrForwarding", err)
	}
	if _, err := no.(gat.Inward).Inner(ctx, "inner3", nil); !errors.Is(err, gat.ErrForwarding) {
		t.Errorf("got %v, want ErrForwarding", err)
	}
	// A relay command on the host makes the connection instead.
	in, err := no.(gat.Inward).Inner(ctx, "inner3", gattest.Relay(no))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if out, _, _ := gattest.Output(t, in, "hostname"); strings.TrimSpace(out) != f.Inner3.Name {
		t.Errorf("logged in to %q", out)
	}
}

// Cancelling an operation while the server is unreachable does not break the login.
func TestCancelledOperationKeepsLogin(t *testing.T) {
	t.Parallel()
	f := testbed.SSH(t)
	l := open(t, client(t, f), target("plain", home(t, f)))
	gattest.Output(t, l, "true")
	if err := f.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := l.(gat.Runner).Run(ctx, gat.Command{Argv: []string{"true"}}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
	if _, err := l.(gat.Forwarder).Forward(ctx, "tcp", "localhost:22"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
	if err := f.Plain.Restore(); err != nil {
		t.Fatal(err)
	}
	if out, _, _ := gattest.Output(t, l, "echo", "again"); out != "again\n" {
		t.Errorf("output %q", out)
	}
}

// The login detects a network outage, and the job continues to run.
func TestNetworkOutage(t *testing.T) {
	t.Parallel()
	f := testbed.SSH(t)
	b := client(t, f)
	b.KeepAlive = time.Second
	to := target("plain", home(t, f, "ConnectTimeout 1"))
	l := open(t, b, to)
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}})
	if err != nil {
		t.Fatal(err)
	}
	p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"cat"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-l.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the login did not detect the network outage")
	}
	if err := l.Err(); gat.ClassOf(err) != gat.Transient || !strings.Contains(err.Error(), "not responding") {
		t.Errorf("%v", err)
	}
	if code, err := p.Wait(); code != -1 || gat.ClassOf(err) != gat.Transient {
		t.Errorf("Wait after the outage returned %d, %v; want -1 and a transient error", code, err)
	}
	gattest.Refused(t, b, to, gat.Transient, "timed out")
	if err := f.Plain.Restore(); err != nil {
		t.Fatal(err)
	}
	l = open(t, client(t, f), to)
	if all, err := l.Status(t.Context(), ids...); err != nil || all[0].State != gat.Running {
		t.Errorf("after the outage the job is %v, %v; want it to be running", all, err)
	}
	if err := l.Cancel(t.Context(), ids...); err != nil {
		t.Error(err)
	}
}
