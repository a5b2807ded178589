package access

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A fakeLauncher writes the name of the forwarding pilot to each connection, and leaves the connection
// open.
type launcher struct {
	share   wire.ReversePorts
	address string
	listens atomic.Bool
	open    atomic.Int32
}

// newFakeLauncher listens on a free port below the kernel's range of ephemeral ports.
func newFakeLauncher(t *testing.T) (*launcher, net.Listener) {
	for port := 10000 + os.Getpid()%10000; ; port++ {
		if l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			t.Cleanup(func() { l.Close() })
			h := &launcher{share: wire.ReversePorts{Ports: []uint16{uint16(port)}}, address: l.Addr().String()}
			rand.Read(h.share.Launcher[:])
			return h, l
		}
	}
}

func (h *launcher) pilot(name string) *ReversePorts {
	return &ReversePorts{Open: func(context.Context, wire.NodeID) (net.Conn, error) {
		pilot, c := net.Pipe()
		go func() {
			defer c.Close()
			if r, _ := Read(c); !h.listens.Load() {
				Answer(c, errors.New("closed"))
			} else if Answer(c, nil) && r.Op == DialLauncher {
				h.open.Add(1)
				io.WriteString(c, name)
				io.Copy(io.Discard, c)
			}
		}()
		return pilot, nil
	}}
}

func (h *launcher) greeting() string {
	c, err := net.Dial("tcp", h.address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return "refused"
	} else if err != nil {
		return err.Error()
	}
	defer c.Close()
	text, _ := io.ReadAll(io.LimitReader(c, 1))
	return string(text)
}

func await(t *testing.T, ok func() bool) {
	t.Helper()
	for tick, end := time.Tick(10*time.Millisecond), time.Now().Add(time.Minute); !ok(); {
		if (<-tick).After(end) {
			t.Fatal("the condition was not met within a minute")
		}
	}
}

func TestReversePortLifeCycle(t *testing.T) {
	h, other := newFakeLauncher(t)
	a := h.pilot("a")
	b := h.pilot("b")
	job := wire.JobID{1}
	second := wire.JobID{2}
	if err := a.Add(t.Context(), wire.JobID{9}, &h.share); !errors.Is(err, errPortInUse) {
		t.Fatalf("Add for a port in use returned %v, want errPortInUse", err)
	}
	if err := b.Add(t.Context(), job, &wire.ReversePorts{Ports: h.share.Ports, Localhost: Localhost()}); err != nil {
		t.Fatalf("Add on the launcher's machine: %v", err)
	}
	other.Close()
	if err := errors.Join(a.Add(t.Context(), job, &h.share), a.Add(t.Context(), second, &h.share), b.Add(t.Context(), job, &h.share)); err != nil {
		t.Fatal(err)
	}
	if got := h.greeting(); got != "refused" {
		t.Fatalf("connection while nothing listens on the launcher's machine: got %q, want it refused", got)
	}
	if _, err := net.Listen("tcp", h.address); err == nil {
		t.Fatal("another program could bind the reserved port")
	}
	h.listens.Store(true)
	a.Drop(second)
	await(t, func() bool { return h.greeting() == "a" })
	a.Drop(job)
	await(t, func() bool { return h.greeting() == "b" })
	h.listens.Store(false)
	await(t, func() bool { return h.greeting() == "refused" })
}

// The number of forwarded connections is limited. Further connections wait, and are served when others
// close.
func TestManyConnections(t *testing.T) {
	h, l := newFakeLauncher(t)
	l.Close()
	h.listens.Store(true)
	if err := h.pilot("a").Add(t.Context(), wire.JobID{1}, &h.share); err != nil {
		t.Fatal(err)
	}
	var conns []net.Conn
	for range maxPortConnections + 100 {
		c, err := net.Dial("tcp", h.address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	await(t, func() bool { return h.open.Load() == maxPortConnections })
	for _, c := range conns[:50] {
		c.Close()
	}
	await(t, func() bool { return h.open.Load() == maxPortConnections+50 })
}

func TestFromOwnUser(t *testing.T) {
	h, l := newFakeLauncher(t)
	if !SeenListening(h.share.Ports[0]) || SeenListening(1) {
		t.Error("SeenListening must report the test's port and not port 1")
	}
	for _, uid := range []int{os.Getuid(), 54321} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", "read </dev/tcp/127.0.0.1/$0", strconv.Itoa(int(h.share.Ports[0])))
		if cmd.Dir = "/"; uid != os.Getuid() {
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid)}}
		}
		if err := cmd.Start(); err != nil {
			t.Skipf("needs bash, and root for a second user: %v", err)
		}
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		from := c.RemoteAddr().(*net.TCPAddr).AddrPort()
		to := c.LocalAddr().(*net.TCPAddr).AddrPort()
		if FromOwnUser(c) != (uid == os.Getuid()) {
			t.Errorf("FromOwnUser returned the wrong result for user %d", uid)
		}
		await(t, func() bool { s, _ := findInTable(from, to); return s == socket{uid, true} }) // the table may skip a row while it changes
		_, ok := lookupSockDiag(from, to)
		t.Log("sock_diag is available:", ok)
		c.Close()
		cmd.Wait()
	}
}

// After a take-over, connections go to the new launcher.
func TestMoveToNewLauncher(t *testing.T) {
	h, other := newFakeLauncher(t)
	other.Close()
	h.listens.Store(true)
	successor := wire.NodeID{7}
	job := wire.JobID{1}
	ports := &ReversePorts{Open: func(ctx context.Context, launcher wire.NodeID) (net.Conn, error) {
		if launcher == successor {
			return h.pilot("b").Open(ctx, launcher)
		}
		return h.pilot("a").Open(ctx, launcher)
	}}
	if err := ports.Add(t.Context(), job, &h.share); err != nil {
		t.Fatal(err)
	}
	defer ports.Drop(job)
	await(t, func() bool { return h.greeting() == "a" })
	ports.Move(job, successor)
	if got := h.greeting(); got != "b" {
		t.Errorf("the connection went to %q, want b", got)
	}
}
