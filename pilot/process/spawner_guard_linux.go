package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// guard is the pilot's connection to a guard process. Orders and replies use separate channels, because a
// socket that is polled for replies would also wake the pilot each time the guard reads an order.
type guard struct {
	lowPriority atomic.Bool // the guard's autogroup has a low priority
	isRetired   atomic.Bool // the guard was told to leave, although the supervisor stays open

	view *mountns.View // the view that it has mounted, or nil; belongs to the start that has reserved the slot

	cmd  *exec.Cmd
	life *os.File      // reaches EOF when the guard has exited; never has data
	gone chan struct{} // closed when the guard and all its descendants are gone

	reading sync.Mutex // grants the right to read replies; held from a launch until its worker ends
	replies *os.File   // pipe on which the guard's replies arrive
	in      []byte     // bytes of an incomplete frame

	mu     sync.Mutex
	orders int // socket for requests to the guard; -1 when it is closed
	out    []byte
	seq    uint64
	common []string // the Spec.Common variables that the guard has stored from the last launch
	cur    *Process // the launched process, until it ends
	fault  error    // why the pilot killed the guard, or nil
}

// newGuard returns a guard that has no process yet, and the three descriptors that its process must
// inherit.
func newGuard(limit time.Duration) (_ *guard, theirs []*os.File, err error) {
	g := &guard{orders: -1, gone: make(chan struct{}), in: make([]byte, 0, 512)}
	defer func() {
		if err != nil {
			g.closePipes()
			closeAll(theirs)
		}
	}()

	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	g.orders = fds[0]
	theirs = append(theirs, os.NewFile(uintptr(fds[1]), "orders"))

	tv := unix.NsecToTimeval(int64(limit))
	if err := unix.SetsockoptTimeval(g.orders, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &tv); err != nil {
		return nil, theirs, os.NewSyscallError("setsockopt", err)
	}

	for _, p := range []struct {
		name string
		f    **os.File
	}{{"replies", &g.replies}, {"life", &g.life}} {
		r, w, err := pipe(p.name)
		if err != nil {
			return nil, theirs, err
		}
		*p.f = os.NewFile(uintptr(r), p.name)
		theirs = append(theirs, os.NewFile(uintptr(w), p.name))
	}
	return g, theirs, nil
}

// launch sends the guard a request to start p. On success the caller holds g.reading, and must ensure that
// the replies are read until the worker has ended.
func (g *guard) launch(p *Process, l launch, rights []byte) error {
	g.reading.Lock()
	g.mu.Lock()
	defer g.mu.Unlock()

	g.seq++
	l.seq = g.seq
	l.keep = len(l.common) > 0 && len(l.common) == len(g.common) && &l.common[0] == &g.common[0]
	g.common = l.common
	g.out = l.append(g.out)

	p.link.mu.Lock()
	p.link.g = g
	p.link.seq = l.seq
	p.link.mu.Unlock()
	g.cur = p

	err := g.order(g.out, rights)
	if err != nil {
		g.cur = nil
		g.reading.Unlock()
	}
	return err
}

// order writes a frame. The caller holds g.mu. If the write fails or exceeds the start timeout, order
// kills the guard, which could not parse another frame after a partial one.
func (g *guard) order(b, rights []byte) error {
	for len(b) > 0 {
		n, err := unix.SendmsgN(g.orders, b, rights, nil, unix.MSG_NOSIGNAL)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			err = os.NewSyscallError("sendmsg", err)
			g.kill(err)
			return err
		}
		b = b[n:]
		rights = nil
	}
	return nil
}

// leave makes the guard exit, and leave the working directories to the pilot.
func (g *guard) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order(numbers(nil, frameLeave), nil) //nolint:errcheck // the process may have exited already
}

// end kills the guard, and so all its descendants. err is recorded as the cause.
func (g *guard) end(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kill(err)
}

func (g *guard) kill(err error) {
	if g.fault == nil {
		g.fault = err
	}
	g.cmd.Process.Kill() //nolint:errcheck // the process may have exited already
}

// closePipes closes the pilot's ends of the socket and the pipes.
func (g *guard) closePipes() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.orders >= 0 {
		unix.Close(g.orders)
		g.orders = -1
	}
	closeAll([]*os.File{g.replies, g.life})
}

func closeAll(files []*os.File) {
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}

// awaitStart reads replies until the guard has reported that p has started or was refused. It kills the
// guard if ctx ends first. The caller holds g.reading.
func (g *guard) awaitStart(ctx context.Context, p *Process, timeout time.Duration) (err error) {
	stop := context.AfterFunc(ctx, func() { g.end(ctx.Err()) })
	g.replies.SetReadDeadline(time.Now().Add(timeout))
	defer g.replies.SetReadDeadline(time.Time{})
	for !p.link.reported && err == nil {
		err = g.read(p)
	}
	if !stop() && err == nil && !p.link.ended {
		return ctx.Err()
	}
	return err
}

// read waits for replies and handles them. The caller holds g.reading.
func (g *guard) read(p *Process) error {
	n, err := g.replies.Read(g.in[len(g.in):cap(g.in)])
	if err != nil {
		return err
	}
	g.in = g.in[:len(g.in)+n]

	rest := g.in
	for {
		size, err := frameLen(rest)
		if err != nil || size > cap(g.in) {
			return errFrame // a guard never sends such a long frame
		}
		if size == 0 || size > len(rest) {
			break
		}
		if err := g.handle(p, frameKind(rest[4]), &fields{b: rest[frameHeader:size]}); err != nil {
			return err
		}
		rest = rest[size:]
	}

	g.in = g.in[:copy(g.in[:cap(g.in)], rest)]
	return nil
}

// handle handles one reply.
func (g *guard) handle(p *Process, kind frameKind, f *fields) error {
	l := &p.link
	if f.number() != l.seq || l.ended {
		return fmt.Errorf("%w: reply for a worker that is not running", errFrame)
	}

	switch kind {
	case frameStarted:
		p.pid = int(f.number())
		l.reported = true
		return f.err
	case frameRefused:
		errno := syscall.Errno(f.number())
		if f.err != nil {
			return f.err
		}
		g.ended()
		l.reported = true
		l.ended = true
		l.refusal = &os.PathError{Op: "exec", Path: p.spec.Argv[0], Err: errno}
		return nil
	case frameExited:
		e := f.exited(l.seq)
		if f.err != nil {
			return f.err
		}
		g.ended()
		l.reported = true
		l.ended = true
		if l.grow != nil {
			l.grow.Stop()
		}
		p.Finish(e.exit())
		return nil
	}
	return fmt.Errorf("%w: kind %d", errFrame, kind)
}

func (g *guard) ended() {
	g.mu.Lock()
	g.cur = nil
	g.mu.Unlock()
}
