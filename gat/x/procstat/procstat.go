// Package procstat reads /proc/PID/stat, in which Linux describes a process or a thread.
// On other systems the file does not exist, and reading it fails.
package procstat

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"syscall"
	"time"
)

// Tick is the unit of times in /proc.
const Tick = 10 * time.Millisecond

// A Process holds the fields of /proc/PID/stat that this module uses. See proc_pid_stat(5).
type Process struct {
	PID      int
	Name     string // program name, truncated to 15 bytes
	Zombie   bool   // the process has exited, and its parent has not waited for it yet
	Runnable bool   // the thread, or the main thread of the process, runs or waits for a core
	Parent   int
	Group    int
	Session  int
	Terminal bool          // the process has a controlling terminal
	CPU      time.Duration // user and system time
	ChildCPU time.Duration // user and system time of the children that it has waited for
	Nice     int
	Policy   int // scheduling policy, such as SCHED_IDLE; 0 is the default policy
	Threads  int
	Start    uint64 // in ticks since boot; PID and Start together identify a process
}

var errSyntax = errors.New("invalid process status")

// Read returns the status of the process with the given ID.
func Read(pid int) (Process, error) { return readFile("/proc/" + strconv.Itoa(pid) + "/stat") }

// Self returns the status of the calling process. Unlike [Read], it also works if /proc belongs
// to another PID namespace.
func Self() (Process, error) { return readFile("/proc/self/stat") }

// List returns all processes in dir, which is "/proc", or all threads in a directory
// "/proc/PID/task". It omits those that end meanwhile or that the caller may not see.
func List(dir string) ([]Process, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	names, err := d.Readdirnames(-1)
	if err != nil {
		return nil, err
	}

	list := make([]Process, 0, len(names))
	for _, name := range names {
		if name[0] < '0' || name[0] > '9' {
			continue
		}
		if p, err := readFile(dir + "/" + name + "/stat"); err == nil {
			list = append(list, p)
		}
	}
	return list, nil
}

// readFile uses system calls directly, because an [os.File] would double the cost of [List].
func readFile(path string) (Process, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return Process{}, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer syscall.Close(fd)
	var buf [1024]byte
	n, err := syscall.Read(fd, buf[:])
	if err != nil {
		return Process{}, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return parse(buf[:n])
}

func parse(line []byte) (Process, error) {
	// The name is in parentheses and may contain any character, so the last parenthesis ends it.
	pid, rest, _ := bytes.Cut(line, []byte(" ("))
	end := bytes.LastIndexByte(rest, ')')
	if end < 0 {
		return Process{}, errSyntax
	}

	// The indexes of fields are the numbers in the manual page.
	fields := [42][]byte{1: pid, 2: rest[:end]}
	next := 3
	for field := range bytes.FieldsSeq(rest[end+1:]) {
		if next == len(fields) {
			break
		}
		fields[next] = field
		next++
	}

	var failure error
	number := func(i int) int64 {
		n, err := strconv.ParseInt(string(fields[i]), 10, 64)
		if err != nil {
			failure = errSyntax
		}
		return n
	}

	p := Process{
		PID:      int(number(1)),
		Name:     string(fields[2]),
		Zombie:   bytes.ContainsAny(fields[3], "ZX"),
		Runnable: bytes.ContainsAny(fields[3], "R"),
		Parent:   int(number(4)),
		Group:    int(number(5)),
		Session:  int(number(6)),
		Terminal: number(7) != 0,
		CPU:      time.Duration(number(14)+number(15)) * Tick,
		ChildCPU: time.Duration(number(16)+number(17)) * Tick,
		Nice:     int(number(19)),
		Threads:  int(number(20)),
		Start:    uint64(number(22)),
	}

	if fields[41] != nil { // emulations of /proc may omit field 41, the scheduling policy
		p.Policy = int(number(41))
	}
	return p, failure
}
