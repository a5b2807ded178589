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

// batch is the maximum number of packets that are read from one site before the next site is served.
const batch = 64

// openTUN creates the TUN device in a network namespace and returns its descriptor. Reads return the
// packets that the namespace sends, and writes deliver packets to it. Closing the descriptor removes the
// device.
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
			return fmt.Errorf("create a TUN device: %w", err)
		}
		return nil
	})
	return fd, err
}

// Devices holds the TUN devices of all sites, and the loop that forwards packets between them.
type Devices struct {
	fds    []int
	stop   *os.File
	done   chan struct{}
	thread int    // ID of the loop's thread
	Close  func() // stops the loop, if it was started, and removes the devices
}

// OpenDevices creates a TUN device in each of the network namespaces in borders. The function inNetwork must
// run its argument in a given namespace.
func OpenDevices(borders []*os.File, inNetwork func(*os.File, func() error) error) (*Devices, error) {
	t := &Devices{done: make(chan struct{})}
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
func (d *Devices) Start(r *Router) error {
	end, stop, err := os.Pipe()
	if err != nil {
		return err
	}
	d.stop = stop
	thread := make(chan int)
	go func() {
		defer close(d.done)
		defer end.Close()
		runtime.LockOSThread() // and never unlocked: the thread ends with the loop
		thread <- unix.Gettid()
		r.run(d.fds, int(end.Fd()))
	}()
	d.thread = <-thread
	return nil
}

// RealTime gives the loop's thread real-time priority (SCHED_FIFO). Call it after Start.
func (d *Devices) RealTime() error {
	return unix.SchedSetAttr(d.thread, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1, Flags: unix.SCHED_FLAG_RESET_ON_FORK}, 0)
}

func (d *Devices) end() {
	if d.stop != nil {
		d.stop.Close()
		<-d.done
	}
	for _, fd := range d.fds {
		unix.Close(fd)
	}
}

// run forwards packets between the descriptors until the other end of the pipe stop is closed. It uses a
// dedicated thread that sleeps in ppoll, because a goroutine that another one wakes can be up to a
// millisecond late.
func (r *Router) run(fds []int, stop int) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // optional: it only makes the delays more exact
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
			// The packet is lost if the site's device is down or busy.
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

// take reads up to batch packets from one site.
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
