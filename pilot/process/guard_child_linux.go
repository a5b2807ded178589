package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

const (
	startReportDelay = 3 * time.Millisecond // a worker that exits sooner is reported in a single write
	threadExitMillis = 100                  // milliseconds to wait for the last threads of killed processes
	idleRounds       = 50                   // rounds without a kill, 200 µs apart, after which killChildren stops
	reapBatch        = 256                  // processes reaped before other events are checked
	textBusyTries    = 20                   // attempts, 5 ms apart, to start a program that is being written (ETXTBSY)
)

// launch forks a worker. The start is reported to the pilot after startReportDelay, or together with the worker's
// exit if that comes first. This saves waking a thread.
func (g *guardState) launch(l launch) error {
	want := 2
	if l.stdin {
		want = 3
	}
	if g.pid != 0 || len(g.fds) < want {
		return fmt.Errorf("%w: launch %d", errFrame, l.seq)
	}

	out := g.fds[0]
	serr := g.fds[1]
	in := g.null
	if l.stdin {
		in = g.fds[2]
	}

	fd := -1
	attr := &syscall.ProcAttr{
		Dir:   l.dir,
		Env:   slices.Concat(l.common, l.env),
		Files: []uintptr{uintptr(in), uintptr(out), uintptr(serr)},
		Sys:   &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL},
	}
	if g.pidfd {
		attr.Sys.PidFD = &fd
	}
	if l.unshare != 0 {
		mountns.Unshare(attr.Sys, l.unshare)
		// From its new user namespace, the worker could not follow a link of the pilot in /proc.
		if program, err := unix.Open(l.program, unix.O_PATH|unix.O_CLOEXEC, 0); err == nil {
			defer unix.Close(program)
			l.program = "/proc/self/fd/" + strconv.Itoa(program)
		}
	}

	if l.signalPipe {
		g.deaths.Attach(attr)
	}
	if !slices.Equal(l.limits, g.limits) { // Go cannot set limits between fork and exec, so the worker inherits them
		g.limits = l.limits
		for _, limit := range l.limits {
			limit.set()
		}
	}

	var pid int
	err := g.mount.prepare(&l)
	if err == nil {
		pid, err = l.fork(attr)
	}

	g.outputs = outputsOf(l.resultDirs, in, out, serr)
	for _, fd := range g.fds[:want] {
		unix.Close(fd)
	}
	g.fds = append(g.fds[:0], g.fds[want:]...)

	if err != nil {
		errno := syscall.EIO
		errors.As(err, &errno)
		return g.send(numbers(g.out, frameRefused, l.seq, uint64(errno)))
	}

	g.pid = pid
	g.seq = l.seq
	g.ended = fd
	g.group = l.group
	g.killed = false
	g.killAt = time.Time{}
	g.reaped = false
	g.exit = exited{seq: l.seq}
	if fd < 0 {
		g.watch()
	}

	g.out = numbers(g.out, frameStarted, l.seq, uint64(pid))
	g.reportAt = time.Now().Add(startReportDelay)
	return nil
}

// fork starts the worker's process.
func (l launch) fork(attr *syscall.ProcAttr) (pid int, err error) {
	for range textBusyTries {
		// Retry on ETXTBSY. Another Zorilla process may have been forked while the program was being
		// written, and then holds the file open until its own exec.
		l.umask.During(func() { pid, err = forkIn(l.group, l.program, l.argv, attr) })
		if !errors.Is(err, syscall.ETXTBSY) {
			break
		}
		time.Sleep(5 * time.Millisecond) //nolint:forbidigo // no event reports that a fork has closed the file
	}
	return pid, err
}

// watch creates g.ended on kernels without pidfds (before Linux 5.3). A thread waits for the worker
// without reaping it, and then closes a pipe.
func (g *guardState) watch() {
	g.ended = -1
	var p [2]int
	if unix.Pipe2(p[:], unix.O_CLOEXEC) != nil {
		return // the next orphanTick will notice the exit
	}
	g.ended = p[0]
	pid := g.pid
	go func() {
		for unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
		unix.Close(p[1])
	}()
}

// kill starts to stop the worker: it sends SIGTERM if there is a grace period, and schedules SIGKILL for
// the end of it.
func (g *guardState) kill(seq uint64, grace time.Duration) {
	if g.pid == 0 || seq != g.seq {
		return
	}

	first := !g.killed
	g.killed = true
	at := time.Now().Add(max(0, grace))
	if g.killAt.IsZero() || at.Before(g.killAt) {
		g.killAt = at
	}

	if first && grace > 0 {
		unix.Kill(-g.pid, unix.SIGTERM) //nolint:errcheck // the process may have exited already
		unix.Kill(-g.pid, unix.SIGCONT) //nolint:errcheck // a stopped process must continue to handle SIGTERM
	}
}

// reap reaps dead children without blocking, and reports whether children may remain. It stops after
// [reapBatch] processes, because daemons can die faster than a guard reaps them.
func (g *guardState) reap() bool {
	g.behind = false
	for range reapBatch {
		var ws unix.WaitStatus
		var ru unix.Rusage
		pid, err := unix.Wait4(-1, &ws, unix.WNOHANG, &ru)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return false
		case pid == 0:
			return true
		}

		g.exit.user += uint64(ru.Utime.Nano())
		g.exit.system += uint64(ru.Stime.Nano())
		g.exit.maxRSS = max(g.exit.maxRSS, uint64(ru.Maxrss)<<10)
		if pid == g.pid {
			ws, g.exit.unfinished = g.deaths.Status(ws)
			g.exit.status = uint64(ws)
			g.reaped = true
		}
	}
	g.behind = true
	return true
}

// report sends the worker's exit to the pilot. If more is set, it first kills the worker's remaining
// processes. After a success it waits for the writers among them, until the pilot sends an order or dies.
func (g *guardState) report(more bool) error {
	hasSucceeded := g.exit.status == 0 && !g.killed
	if more && hasSucceeded {
		if err := g.reportStart(); err != nil { // the pilot reads the output only after that
			return err
		}
		orders := []unix.PollFd{{Fd: guardOrders, Events: unix.POLLIN}}
		g.exit.unfinished = append(g.exit.unfinished, g.awaitWriters(orders)...)
	}
	if more {
		g.exit.strays, g.exit.left = g.killAll()
	}
	if g.ended >= 0 {
		unix.Close(g.ended)
	}

	g.mount.exited()
	g.exit.killed = g.killed
	if g.isInherited(g.exit.maxRSS) {
		g.exit.maxRSS = 0
	}

	g.pid = 0
	g.ended = -1
	g.reaped = false
	if g.reportAt.IsZero() {
		g.out = g.out[:0]
	}

	g.reportAt = time.Time{}
	return g.send(append(g.out, g.exit.append(nil)...))
}

// killAll kills all descendants of the guard.
func (g *guardState) killAll() (killed, left uint64) {
	quick := g.killChildren()
	k := killer{list: g.descendants}
	a, b := k.killAll(killTimeout, func() { g.reap() })
	a += quick
	// Wait briefly until all children are reaped. A process shows as dead while its last threads still
	// close their files.
	for n := 0; b == 0 && n < threadExitMillis && g.reap(); n++ {
		time.Sleep(time.Millisecond) //nolint:forbidigo // it polls a limited number of times
	}
	return uint64(a), uint64(b)
}

// killChildren kills the guard's children, and then the orphans that the guard adopts, until none is left.
// It returns how many it killed. It does nothing if the kernel does not list children.
//
// This is fast enough for daemons that fork and exit every few milliseconds, which a scan of all processes
// would always miss. Each child's process group is first stopped with a single signal, so that it takes no
// CPU time from the guard.
func (g *guardState) killChildren() int {
	killed := make(map[procKey]bool)
	idle := 0
	for end := time.Now().Add(killTimeout); idle < idleRounds && time.Now().Before(end); {
		pids := children()
		if len(pids) == 0 {
			break
		}

		before := len(killed)
		// The guard leads its session, so the process groups of its children contain only the worker's
		// processes.
		stopped := map[int]bool{unix.Getpgrp(): true}
		for _, pid := range pids {
			p, err := procstat.Read(pid)
			if err != nil {
				continue
			}
			if p.Group > 1 && !stopped[p.Group] {
				stopped[p.Group] = true
				unix.Kill(-p.Group, unix.SIGSTOP) //nolint:errcheck // the process may have exited already
			}
			if !p.Zombie && unix.Kill(pid, unix.SIGKILL) == nil {
				killed[keyOf(p)] = true
			}
		}

		g.reap()
		idle++
		if len(killed) > before || g.behind {
			idle = 0
			continue
		}
		time.Sleep(200 * time.Microsecond) //nolint:forbidigo // killed processes die asynchronously
	}

	return len(killed)
}

// children lists the children of this process.
func children() (pids []int) {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		list, _ := os.ReadFile("/proc/self/task/" + t.Name() + "/children")
		for _, field := range bytes.Fields(list) {
			if pid, err := strconv.Atoi(string(field)); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

func (g *guardState) descendants() ([]procstat.Process, error) {
	if !g.reap() { // without children there is no need to read all of /proc
		return nil, nil
	}

	// Try the lists of children first. A thousand guards that each read all of /proc would take the CPU
	// time that their workers need to exit.
	self := os.Getpid()
	var living []procstat.Process
	for _, pid := range childrenBelow(self) {
		if p, err := procstat.Read(pid); err == nil && !p.Zombie {
			living = append(living, p)
		}
	}

	if len(living) > 0 || !g.reap() {
		return living, nil
	}

	all, err := processes()
	if err != nil {
		return nil, err
	}
	return descendantsOf(all, func(p procstat.Process) bool { return p.PID == self }, false), nil
}
