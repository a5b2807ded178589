package router

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// batch is how many packets are taken from one site before the others have
// their turn.
const batch = 64

// openTUN makes the card in a network namespace. What the namespace sends
// there is read from the descriptor, what is written arrives. The card goes
// when the descriptor is closed.
func openTUN(ns *os.File, inNetwork func(*os.File, func() error) error) (int, error) {
	fd := -1
	err := inNetwork(ns, func() (err error) {
		if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0); err != nil {
			return fmt.Errorf("open /dev/net/tun: %w", err)
		}
		req, err := unix.NewIfreq(Device)
		if err != nil {
			return err
		}
		req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
			unix.Close(fd)
			return fmt.Errorf("make a TUN device: %w", err)
		}
		return nil
	})
	return fd, err
}

// Cards are the descriptors of all sites' cards, and the one that ends the loop.
type Cards struct {
	fds    []int
	stop   *os.File
	done   chan struct{}
	thread int    // of the loop
	Close  func() // ends the loop, if it was started, and removes the cards
}

// OpenCards makes the cards in the network namespaces of all sites. InNetwork runs a function in one.
func OpenCards(borders []*os.File, inNetwork func(*os.File, func() error) error) (*Cards, error) {
	t := &Cards{done: make(chan struct{})}
	t.Close = sync.OnceFunc(t.end)
	for _, ns := range borders {
		fd, err := openTUN(ns, inNetwork)
		if err != nil {
			t.Close()
			return nil, err
		}
		t.fds = append(t.fds, fd)
	}
	return t, nil
}

// Start runs r until Close.
func (t *Cards) Start(r *Router) error {
	end, stop, err := os.Pipe()
	if err != nil {
		return err
	}
	t.stop = stop
	thread := make(chan int)
	go func() {
		defer close(t.done)
		defer end.Close()
		runtime.LockOSThread() // and never unlocked: the thread ends with the loop
		thread <- unix.Gettid()
		r.run(t.fds, int(end.Fd()))
	}()
	t.thread = <-thread
	return nil
}

// RealTime has the loop run before all other work of this machine, after Start.
func (t *Cards) RealTime() error {
	return unix.SchedSetAttr(t.thread, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1, Flags: unix.SCHED_FLAG_RESET_ON_FORK}, 0)
}

func (t *Cards) end() {
	if t.stop != nil {
		t.stop.Close()
		<-t.done
	}
	for _, fd := range t.fds {
		unix.Close(fd)
	}
}

// run moves packets between the descriptors until stop is closed at its other
// end. It has a thread of its own that sleeps to the point: one goroutine woken
// by another comes up to a millisecond late.
func (r *Router) run(fds []int, stop int) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // it only makes the delays more exact
	started := time.Now()
	polls := make([]unix.PollFd, 0, len(fds)+1)
	for _, fd := range append([]int{stop}, fds...) {
		polls = append(polls, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	for {
		var next time.Duration
		for {
			var p *packet
			p, next = r.due(time.Since(started))
			if p == nil {
				break
			}
			// A site whose card is down, or too busy, loses it.
			_, _ = unix.Write(fds[p.to], p.data[:p.size])
			r.put(p)
		}
		var timeout *unix.Timespec
		if next >= 0 {
			left := unix.NsecToTimespec(max(0, int64(next-time.Since(started))))
			timeout = &left
		}
		if _, err := unix.Ppoll(polls, timeout, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return
		}
		if polls[0].Revents != 0 {
			return
		}
		for i, fd := range fds {
			if polls[i+1].Revents != 0 {
				r.take(started, i, fd)
			}
		}
	}
}

// take reads what one site sends.
func (r *Router) take(started time.Time, site, fd int) {
	for range batch {
		p := r.get()
		n, err := unix.Read(fd, p.data[:])
		if err != nil || n <= 0 {
			r.put(p)
			return
		}
		p.size = n
		r.send(time.Since(started), site, p)
	}
}
