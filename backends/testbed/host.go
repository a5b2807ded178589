package testbed

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// searchPath is PATH for programs on a host.
	searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// hostTimeout is the timeout for changing a host's network, or for stopping a host or daemon.
	hostTimeout = 20 * time.Second
)

// Host is one machine of a [Net]. It runs sshd on port 22, with sftp. Its users are alice, bob and root,
// of whom only alice and bob can log in. Its methods are safe for concurrent use.
type Host struct {
	// Name is the host's name: lower case, one word.
	Name string
	// Addr is the host's IPv4 address in the client's network or, for an inner host, in the network behind
	// its head node.
	Addr string
	// InnerAddr is the address in the network behind this host, or empty.
	InnerAddr string
	// User is the default user for logins: alice.
	User string

	jump         *Host // the jump host for logins, or nil
	noise        bool  // the host's .bashrc prints text
	noForwarding bool  // the host's sshd forbids all forwarding
	odd          Oddity
	ports        []port
	gateway      netip.Addr // default gateway; zero if there is none
	net          *os.File   // network namespace
	switches     *os.File   // network namespace of the bridges that the host is connected to

	root    string                      // directories of a [Server]'s root file system, as in lowerdir; empty for the machine's
	disks   []disk                      // directories that survive [Cluster.Reboot]
	files   func() []hostFile           // returns additional files for populate to write; may be nil
	daemons func(context.Context) error // starts the host's daemons other than sshd; may be nil

	run atomic.Pointer[hostRun] // the most recent boot; nil before the first

	mu       sync.Mutex
	baseline map[string]fileState // files that do not count as leftovers, by path
	resident []string             // lines of [Host.Leftovers] that describe daemons
}

// hostRun is the state of a host from one boot until it stops.
type hostRun struct {
	init  *exec.Cmd     // process 1
	pidfd *os.File      // refers to process 1
	ended chan struct{} // closed when all of the host's processes have exited
}

// disk is a directory of the machine that is mounted on a host. It survives a reboot, and several hosts
// may mount the same one.
type disk struct {
	dir, at  string
	shared   bool
	readOnly bool // also includes the mounts below dir
}

// hostFile is a file that is written before a host starts.
type hostFile struct {
	path    string
	content []byte
	mode    os.FileMode
	owner   string // root if empty
}

// boot starts the host and its sshd, and records the baseline for leftovers.
func (h *Host) boot(ctx context.Context, lifeline *os.File, m *machine) error {
	stdout, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer stdout.Close()
	var stderr bytes.Buffer
	init := &exec.Cmd{Stdout: w, Stderr: &stderr, ExtraFiles: []*os.File{lifeline}, Env: environment("root", "/root")}
	err = startInit(h.net, h.root, m.mountpoint, h.Name, h.disks, init, func() error { return m.populate(h) })
	w.Close()
	if err != nil {
		return err
	}
	l, err := h.track(init)
	if err != nil {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok {
		stdout.SetReadDeadline(deadline)
	}
	if line, _ := bufio.NewReader(stdout).ReadString('\n'); line != "up\n" {
		_ = init.Process.Kill()
		<-l.ended
		return fmt.Errorf("process 1 exited: %s", strings.TrimSpace(stderr.String()))
	}
	if err := h.makeOdd(ctx); err != nil {
		return err
	}
	if err := h.startSSHD(ctx); err != nil {
		return err
	}
	if h.daemons == nil { // otherwise the baseline is recorded after the daemons have started
		return h.takeBaseline()
	}
	return nil
}

// track records the started process init as the host's process 1, and waits for it in the background.
func (h *Host) track(init *exec.Cmd) (l *hostRun, err error) {
	l = &hostRun{init: init, ended: make(chan struct{})}
	go func() {
		_ = init.Wait()
		close(l.ended)
	}()
	if l.pidfd, err = openPidfd(init.Process.Pid); err != nil {
		_ = init.Process.Kill()
		<-l.ended
		return nil, err
	}
	if last := h.run.Swap(l); last != nil {
		last.pidfd.Close()
	}
	return l, nil
}

// up reports whether the host is running.
func (h *Host) up() bool {
	l := h.run.Load()
	if l == nil {
		return false
	}
	select {
	case <-l.ended:
		return false
	default:
		return true
	}
}

// release waits until the host has stopped, and closes its file descriptors.
func (h *Host) release() error {
	if l := h.run.Load(); l != nil {
		select {
		case <-l.ended:
			l.pidfd.Close()
		case <-time.After(closeTimeout):
			return fmt.Errorf("host %s is still running after %v", h.Name, closeTimeout)
		}
	}
	if h.net != nil {
		h.net.Close()
	}
	return nil
}

// environment returns the environment for programs on a host.
func environment(user, home string) []string {
	return []string{"PATH=" + searchPath, "HOME=" + home, "USER=" + user, "LOGNAME=" + user, "LC_ALL=C.UTF-8"}
}

// Exec runs a program on the host as root and returns its standard output. An error includes the program's
// standard error. When ctx ends, the program is killed, but its child processes are not.
func (h *Host) Exec(ctx context.Context, argv ...string) ([]byte, error) {
	return h.ExecAs(ctx, "root", argv...)
}

// ExecAs is like [Host.Exec], but runs the program as user, in that user's home directory. It does not use
// sshd.
func (h *Host) ExecAs(ctx context.Context, user string, argv ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "/usr/bin/env", append([]string{"--"}, argv...)...)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.WaitDelay = 30 * time.Second // on a busy machine, even the copying of finished output can take seconds
	if err := h.Start(user, cmd); err != nil {
		return nil, err
	}
	if err := cmd.Wait(); err != nil {
		return stdout.Bytes(), fmt.Errorf("exec %s on %s as %s: %w: %s",
			strings.Join(argv, " "), h.Name, user, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), nil
}

// Start starts cmd on the host as user, with that user's home directory and environment. cmd.Path is a
// path on the host. The caller must wait for cmd. It is killed when the host stops.
func (h *Host) Start(user string, cmd *exec.Cmd) error {
	a, ok := accountOf(user)
	if !ok {
		return fmt.Errorf("start %s on %s: no user %q", cmd.Path, h.Name, user)
	}
	cmd.Env = environment(a.name, a.home)
	cmd.Dir = a.home
	ownSession(cmd)
	asUser(cmd, a.uid)
	return h.inside(cmd.Start)
}

// WriteFile writes a file of the host as root.
func (h *Host) WriteFile(name string, data []byte, mode os.FileMode) error {
	return h.inside(func() error { return os.WriteFile(name, data, mode) })
}

// TempDir creates an empty directory that belongs to the host's user, and removes it when the test ends.
func (h *Host) TempDir(t testing.TB) string {
	t.Helper()
	dir := "/home/" + h.User + "/gattest-" + rand.Text()
	if _, err := h.ExecAs(t.Context(), h.User, "mkdir", dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := h.Exec(context.Background(), "rm", "-rf", dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// InNetwork runs fn on a thread in the host's network namespace, and returns fn's result. Sockets that fn
// creates in its own goroutine belong to the host, and any goroutine may use them afterwards. fn still
// sees the machine's files.
func (h *Host) InNetwork(fn func() error) error {
	if !h.up() {
		return fmt.Errorf("host %s is down", h.Name)
	}
	return inNetwork(h.net, fn)
}

// As runs fn on a thread in all of the host's namespaces, with the user and group IDs of user, and returns
// fn's result. In its own goroutine, fn sees the host's files, and has only that user's permissions.
func (h *Host) As(user string, fn func() error) error {
	a, ok := accountOf(user)
	if !ok {
		return fmt.Errorf("host %s has no user %q", h.Name, user)
	}
	return h.inside(func() error {
		if err := setThreadUser(a.uid); err != nil {
			return fmt.Errorf("become %s on %s: %w", user, h.Name, err)
		}
		return fn()
	})
}

// inside runs fn on a thread in all of the host's namespaces.
func (h *Host) inside(fn func() error) error {
	if !h.up() {
		return fmt.Errorf("host %s is down", h.Name)
	}
	return inHost(h.run.Load().pidfd, fn)
}

// readFile reads a file of the host.
func (h *Host) readFile(name string) ([]byte, error) {
	var b []byte
	err := h.inside(func() error {
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer file.Close()
		b, err = io.ReadAll(file)
		return err
	})
	return b, err
}

// Cut silently drops all packets to and from the host. No connection is reset, and no link goes down.
func (h *Host) Cut() error { return h.setPorts("disabled", 0) }

// Restore undoes [Host.Cut]. Connections that have not timed out continue.
func (h *Host) Restore() error { return h.setPorts("forwarding", 3) }

// setPorts sets the spanning-tree state of the bridge ports that the host is connected to.
func (h *Host) setPorts(name string, state int) error {
	if !h.up() {
		return fmt.Errorf("set network of %s: host is down", h.Name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), hostTimeout)
	defer cancel()
	var lines strings.Builder
	for _, p := range h.ports {
		fmt.Fprintf(&lines, "link set dev %s state %d\n", p.peer, state)
	}
	if err := bridge(ctx, h.switches, lines.String()); err != nil {
		return fmt.Errorf("set network of %s to %s: %w", h.Name, name, err)
	}
	return nil
}

// Kill stops the host like a power failure. It cuts the network first, so that no peer is notified, and
// then kills all processes at once. Only a cluster's host can be started again, with [Cluster.Start].
func (h *Host) Kill() error {
	if err := h.Cut(); err != nil {
		return err
	}
	l := h.run.Load()
	if err := l.init.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", h.Name, err)
	}
	timeout := time.NewTimer(hostTimeout)
	defer timeout.Stop()
	select {
	case <-l.ended:
		return nil
	case <-timeout.C:
		return fmt.Errorf("kill %s: processes are still running after %v", h.Name, hostTimeout)
	}
}

// Scratch mounts an empty file system of size bytes at the absolute path dir on the host, until the test
// ends. It is for tests that need a full disk or a noexec mount. All users may write to it. Its contents
// count as leftovers, but the mount point does not.
func (h *Host) Scratch(t testing.TB, dir string, size int64, noexec bool) {
	t.Helper()
	dir = path.Clean(dir)
	made := false
	err := h.inside(func() error {
		switch err := os.Mkdir(dir, 0o755); {
		case err == nil:
			made = true
		case !errors.Is(err, os.ErrExist):
			return err
		}
		return mountScratch(dir, size, noexec)
	})
	if err != nil {
		t.Fatalf("scratch on %s: %v", h.Name, err)
	}
	if err := h.expect(dir); err != nil {
		t.Fatalf("scratch on %s: %v", h.Name, err)
	}
	t.Cleanup(func() {
		if !h.up() {
			return
		}
		err := h.inside(func() error {
			if err := unmountScratch(dir); err != nil {
				return err
			}
			if made {
				return os.Remove(dir)
			}
			return nil
		})
		if err != nil {
			t.Errorf("remove scratch %s on %s: %v", dir, h.Name, err)
		}
	})
}
