package process

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// A procKey identifies a process even after its PID has been reused.
type procKey struct {
	pid   int
	start uint64
}

func keyOf(p procstat.Process) procKey { return procKey{p.PID, p.Start} }

// processes lists all visible processes.
func processes() ([]procstat.Process, error) { return procstat.List("/proc") }

// descendantsOf returns the live descendants of the processes for which root returns true. If self is set, it
// includes those processes too. It omits zombies, which cannot be killed and may never be reaped by their
// parent.
func descendantsOf(all []procstat.Process, root func(procstat.Process) bool, self bool) []procstat.Process {
	children := make(map[int][]procstat.Process, len(all))
	var queue, found []procstat.Process
	for _, p := range all {
		children[p.Parent] = append(children[p.Parent], p)
		if root(p) {
			queue = append(queue, p)
			if self && !p.Zombie {
				found = append(found, p)
			}
		}
	}

	seen := make(map[int]bool, len(queue))
	for len(queue) > 0 {
		p := queue[0]
		queue = queue[1:]
		if seen[p.PID] {
			continue
		}
		seen[p.PID] = true
		for _, c := range children[p.PID] {
			if seen[c.PID] || (root(c) && self) {
				continue
			}
			queue = append(queue, c)
			if !c.Zombie {
				found = append(found, c)
			}
		}
	}
	return found
}

// Family returns all processes of the worker whose main process is pid, which are the descendants of its
// guard. It returns nil if the main process has ended.
func Family(pid int) []int {
	main, err := procstat.Read(pid)
	if err != nil || main.Zombie {
		return nil
	}
	return Descendants(main.Parent)
}

// Descendants returns the descendants of a process.
func Descendants(pid int) []int {
	pids := childrenBelow(pid)
	if len(pids) > 0 || listsChildren() {
		return pids
	}
	all, _ := processes() // fallback for kernels that do not list children
	for _, p := range descendantsOf(all, func(p procstat.Process) bool { return p.PID == pid }, false) {
		pids = append(pids, p.PID)
	}
	return pids
}

// listsChildren reports whether the kernel lists the children of a thread.
func listsChildren() bool {
	_, err := os.Stat("/proc/thread-self/children")
	return err == nil
}

// childrenBelow lists the descendants of a process without scanning all of /proc.
func childrenBelow(pid int) (pids []int) {
	tasks := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(tasks)
	for _, thread := range threads {
		list, _ := os.ReadFile(tasks + thread.Name() + "/children")
		for field := range bytes.FieldsSeq(list) {
			if child, err := strconv.Atoi(string(field)); err == nil {
				pids = append(append(pids, child), childrenBelow(child)...)
			}
		}
	}
	return pids
}

// killer kills a changing set of processes. It stops all of them before it kills any, so that none can
// fork a replacement in the meantime.
type killer struct {
	list   func() ([]procstat.Process, error)
	killed map[procKey]bool
}

// pass stops and kills all processes that list returns now, and returns their number.
func (k *killer) pass() (int, error) {
	stopped := make(map[procKey]bool)
	const rounds = 64 // limit in case processes fork faster than they are stopped
	for range rounds {
		ps, err := k.list()
		if err != nil {
			return 0, err
		}

		fresh := false
		for _, p := range ps {
			if !stopped[keyOf(p)] {
				stopped[keyOf(p)] = true
				fresh = true
				unix.Kill(p.PID, unix.SIGSTOP) //nolint:errcheck // the process may have exited already
			}
		}
		if !fresh {
			break
		}
	}

	if k.killed == nil {
		k.killed = make(map[procKey]bool)
	}
	for key := range stopped {
		if unix.Kill(key.pid, unix.SIGKILL) == nil {
			k.killed[key] = true
		}
	}
	return len(stopped), nil
}

// killAll repeats pass until no process is left or the timeout limit expires. It calls reap after each
// pass. It returns the number of processes killed and the number that remain.
func (k *killer) killAll(limit time.Duration, reap func()) (killed, left int) {
	end := time.Now().Add(limit)
	poll := backoff.Policy{First: 200 * time.Microsecond, Max: 20 * time.Millisecond}
	pause := poll.First
	for {
		n, err := k.pass()
		reap()
		if err != nil || n == 0 {
			return len(k.killed), 0
		}
		if time.Now().After(end) {
			return max(0, len(k.killed)-n), n
		}
		time.Sleep(pause) //nolint:forbidigo // killed processes die asynchronously
		pause = poll.Next(pause)
	}
}
