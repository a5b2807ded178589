//go:build linux && (amd64 || arm64)

package seccomp

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// onThread calls confine and then f on a thread that ends afterwards. The supervisor is in the same process, so neither
// may make an intercepted call with RawSyscall, as unix.Getsockname does. Such a call deadlocks if a garbage
// collection begins meanwhile. With go test -cpu 1, it always deadlocks.
func onThread(t testing.TB, confine func() error, f func()) {
	t.Helper()
	if !restrict.KernelIsAtLeast(5, 9) {
		t.Skip("needs Linux 5.9")
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer close(done) // f may call t.Fatal
		err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		if err == nil {
			err = confine()
		}
		if err == nil {
			f()
		}
		done <- err
	}()
	check(t, <-done)
}

// refuser is a router that reaches nothing.
type refuser struct{}

func (refuser) Send(uint16, netip.AddrPort, []byte) {}

func (refuser) ListensOnDemand() bool { return false }

func (refuser) Connect(_ uint16, _ netip.AddrPort, p sock.Pending) {
	p.Refuse()
	p.Done()
}

func newWorker(t testing.TB) *Worker {
	n, err := New(t.Context(), 2)
	check(t, err)
	t.Cleanup(n.Close)
	w, err := n.Add(t.Context(), 0, refuser{})
	check(t, err)
	t.Cleanup(w.Close)
	return w
}

func newSupervisor(t testing.TB) *Supervisor {
	s, err := NewSupervisor(t.Context())
	check(t, err)
	t.Cleanup(s.Close)
	return s
}

func listenAt(t testing.TB, family int, at unix.Sockaddr, backlog int) int {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	check(t, unix.Bind(fd, at), unix.Listen(fd, backlog))
	return fd
}

func dial(family int, to unix.Sockaddr) error {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Connect(fd, to)
}

func named(path string) unix.Sockaddr { return &unix.SockaddrUnix{Name: path} }

// A host has a sandbox that can write the directory "mine", and listeners that the sandbox must not reach. Its
// directory is the test's working directory, because the address of a socket is too short for an absolute path.
type host struct {
	files    restrict.Files
	abstract string
	victims  []int
	tcp      netip.AddrPort // a listener that a sandbox with a network may reach
}

func newHost(t *testing.T) *host {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	check(t, err)
	t.Chdir(dir)
	check(t, os.MkdirAll("mine/open", 0o700), os.Mkdir("mine/hidden", 0o700), os.Mkdir("mine2", 0o700))
	check(t, os.Symlink("../../mine2/s", "mine/open/link"), os.Symlink("../../mine2", "mine/open/dir"))
	h := &host{
		files:    restrict.Files{Read: []string{"/"}, Write: []string{dir + "/mine"}, Hidden: []string{dir + "/mine/hidden"}},
		abstract: "@victim-" + strconv.Itoa(os.Getpid()),
		tcp:      sock.Local(listenAt(t, unix.AF_INET, sock.Sockaddr(sock.Localhost(0)), 8)),
	}
	for _, name := range []string{"mine2/s", "mine/hidden/s", h.abstract} {
		h.victims = append(h.victims, listenAt(t, unix.AF_UNIX, named(name), 8))
	}
	t.Cleanup(func() {
		for i, fd := range h.victims {
			if ready(fd, unix.POLLIN, 0) != 0 {
				t.Errorf("the sandbox has reached listener %d of the host", i)
			}
		}
	})
	return h
}

// eachSandbox runs f in a sandbox with Unix sockets, once for each mechanism that can restrict them.
func eachSandbox(t *testing.T, f func(*testing.T, *host)) {
	sockets := restrict.Sockets{OwnUnix: true, Internet: true}
	for _, mechanism := range []string{"supervisor", "network", "landlock"} {
		t.Run(mechanism, func(t *testing.T) {
			h := newHost(t)
			var confine func() error
			switch scope := (&Scope{Files: h.files}); mechanism {
			case "supervisor":
				s := newSupervisor(t)
				confine = func() error { return Confine(s.Socket(), scope) }
			case "network":
				w := newWorker(t)
				confine = func() error { return Install(w.Socket(), scope) }
			case "landlock":
				if sockets.NeedSupervisor() {
					t.Skip("Landlock cannot restrict socket files on this host")
				}
				confine = func() error { return restrict.Landlock(h.files, sockets) }
			}
			onThread(t, func() error { return errors.Join(confine(), restrict.Seccomp(sockets, true)) }, func() { f(t, h) })
		})
	}
}

func TestSandboxReachesOnlyItsOwnSockets(t *testing.T) {
	eachSandbox(t, func(t *testing.T, h *host) {
		listenAt(t, unix.AF_UNIX, named("mine/open/s"), 8)
		for path, want := range map[string]error{
			"mine/open/s":              nil,
			"mine2/../mine/open/s":     nil,
			"mine/open/absent":         unix.ENOENT,
			"mine2/s":                  unix.EACCES,
			"mine/../mine2/s":          unix.EACCES,
			"mine/hidden/s":            unix.EACCES,
			"mine/open/link":           unix.EACCES,
			"mine/open/dir/s":          unix.EACCES,
			"mine/open/dir/../mine2/s": unix.EACCES,
		} {
			if err := dial(unix.AF_UNIX, named(path)); !errors.Is(err, want) {
				t.Errorf("connect to %s: got %v, want %v", path, err, want)
			}
		}
		for _, path := range []string{h.abstract, "/proc/self/cwd/mine2/s"} {
			if dial(unix.AF_UNIX, named(path)) == nil {
				t.Errorf("connected to %s", path)
			}
		}
		if _, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM, 0); err == nil {
			t.Error("created a datagram socket, which needs no connect")
		}

		if err := dial(unix.AF_INET, sock.Sockaddr(h.tcp)); err != nil {
			t.Errorf("connect by TCP: %v", err)
		}
	})
}

// Other threads change the address, the link that it names and the kind of the socket while a connect is checked.
func TestRacingThreads(t *testing.T) {
	eachSandbox(t, func(t *testing.T, _ *host) {
		listenAt(t, unix.AF_UNIX, named("mine/open/s"), unix.SOMAXCONN)
		address, err := unix.Mmap(-1, 0, unix.SizeofSockaddrUnix, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		target, err2 := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err := errors.Join(err, err2); err != nil {
			t.Error(err)
			return
		}
		defer unix.Munmap(address)
		defer unix.Close(target)

		var stop atomic.Bool
		var racers sync.WaitGroup
		defer racers.Wait()
		defer stop.Store(true)
		race := func(step func(turn int)) {
			racers.Go(func() {
				for turn := 0; !stop.Load(); turn++ {
					step(turn)
				}
			})
		}
		addresses := []string{"\x01\x00mine/open/s\x00", "\x01\x00mine2/s\x00", "\x01\x00mine/open/race\x00", string(inet(sock.Localhost(0).Addr()))}
		race(func(turn int) { copy(address, addresses[turn%len(addresses)]) })
		race(func(turn int) {
			_ = os.Symlink([]string{"s", "../../mine2/s"}[turn%2], "mine/open/next")
			_ = os.Rename("mine/open/next", "mine/open/race")
		})
		race(func(turn int) {
			fd, _ := unix.Socket([]int{unix.AF_UNIX, unix.AF_INET}[turn%2], unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			_ = unix.Dup3(fd, target, unix.O_CLOEXEC)
			unix.Close(fd)
		})

		for range 300 {
			_, _, _ = unix.Syscall(unix.SYS_CONNECT, uintptr(target), uintptr(unsafe.Pointer(&address[0])), unix.SizeofSockaddrUnix)
		}
	})
}

func TestConnectWaitsForFullQueue(t *testing.T) {
	eachSandbox(t, func(t *testing.T, _ *host) {
		listenAt(t, unix.AF_UNIX, named("mine/open/s"), 0)
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		defer unix.Close(fd)
		timeout := unix.Timeval{Usec: 1000}
		err = errors.Join(err, dial(unix.AF_UNIX, named("mine/open/s")), unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout))
		if err != nil {
			t.Error(err)
		}
		if err := unix.Connect(fd, named("mine/open/s")); !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			t.Errorf("got %v, want EAGAIN after the socket's timeout", err)
		}
	})
}

// Landlock's rules for ports do not apply to the pilot, which makes the connects.
func TestPorts(t *testing.T) {
	h := newHost(t)
	s := newSupervisor(t)
	other := sock.Local(listenAt(t, unix.AF_INET, sock.Sockaddr(sock.Localhost(0)), 8))
	sockets := restrict.Sockets{OwnUnix: true, Ports: []uint16{h.tcp.Port()}}
	confine := func() error {
		return errors.Join(Confine(s.Socket(), &Scope{h.files, sockets.Ports}), restrict.Seccomp(sockets, true))
	}

	onThread(t, confine, func() {
		listenAt(t, unix.AF_UNIX, named("mine/open/s"), 8)
		if err := errors.Join(dial(unix.AF_UNIX, named("mine/open/s")), dial(unix.AF_INET, sock.Sockaddr(h.tcp))); err != nil {
			t.Error(err)
		}
		if err := dial(unix.AF_INET, sock.Sockaddr(other)); !errors.Is(err, unix.EACCES) {
			t.Errorf("connect to another port: got %v, want EACCES", err)
		}
		fd, _ := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		defer unix.Close(fd)
		if err := unix.Listen(fd, 1); !errors.Is(err, unix.EPERM) {
			t.Errorf("listen on a TCP socket: got %v, want EPERM", err)
		}

		s.Close()
		if dial(unix.AF_UNIX, named("mine2/s")) == nil {
			t.Error("connected to the host after the supervisor had stopped")
		}
	})
}
