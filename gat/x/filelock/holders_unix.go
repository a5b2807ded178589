//go:build unix

package filelock

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file emulates locks with a log in the lock file. A process takes a lock by appending a record, and
// has it if no earlier record of a live holder conflicts. It ends the lock by appending the record's ID alone.
// Each entry starts with a newline, which separates it from a partly written one.

const (
	// Holders update the file's modification time every renewInterval. Holders on other hosts count as dead
	// if the file has not been modified for the lease.
	renewInterval = 30 * time.Second
	lease         = 10 * time.Minute

	maxLog = 16 << 20 // bytes; enough for a shared lock of 100,000 processes
)

// A holder is the record of one lock.
type holder struct {
	id       string
	mode     Mode
	hasFlock bool // the holder also has a lock of flock(2)
	host     string
	pid, fd  int
}

func (h holder) String() string {
	return fmt.Sprintf("\n%s %d %t %q %d %d.", h.id, h.mode, h.hasFlock, h.host, h.pid, h.fd)
}

// thisHost identifies the set of processes whose IDs this process can check.
var thisHost = sync.OnceValue(func() string {
	name, _ := os.Hostname()
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return name + " " + strings.TrimSpace(string(boot)) + " " + namespace
})

// isFile reports whether h is a record of this process for the descriptor of f.
func (h holder) isFile(f *os.File) bool {
	return h.host == thisHost() && h.pid == os.Getpid() && h.fd == int(f.Fd())
}

// mayLive reports whether the holder may still have the lock file open.
func (h holder) mayLive(file fs.FileInfo) bool {
	isRenewed := time.Since(file.ModTime()) < lease
	if h.host != thisHost() {
		return isRenewed
	}
	if err := syscall.Kill(h.pid, 0); err != nil {
		return isRenewed && !errors.Is(err, syscall.ESRCH)
	}
	if memory, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", h.pid)); strings.HasPrefix(string(memory), "0 ") {
		return false // a zombie, whose descriptors only root may list
	}

	descriptors := fmt.Sprintf("/proc/%d/fd/", h.pid)
	opened, err := os.Stat(fmt.Sprint(descriptors, h.fd))
	if err == nil {
		return os.SameFile(opened, file)
	}
	_, dirErr := os.Stat(descriptors)
	return dirErr != nil || !errors.Is(err, fs.ErrNotExist)
}

// readHolders returns the records whose locks have not been ended, oldest first.
func readHolders(f *os.File) ([]holder, error) {
	data, err := io.ReadAll(io.NewSectionReader(f, 0, maxLog))
	if err != nil {
		return nil, err
	}
	if len(data) == maxLog {
		return nil, syscall.EFBIG
	}

	var holders []holder
	ended := make(map[string]bool)
	for line := range strings.SplitSeq(string(data), "\n") {
		var h holder
		if _, err := fmt.Sscanf(line, "%s %d %t %q %d %d.", &h.id, &h.mode, &h.hasFlock, &h.host, &h.pid, &h.fd); err == nil {
			holders = append(holders, h)
		} else {
			ended[line] = true
		}
	}
	return slices.DeleteFunc(holders, func(h holder) bool { return ended[h.id] }), nil
}

// conflicts reports whether two holders exclude each other. It leaves a conflict between two locks of flock(2)
// to the file system, which notices the death of a host sooner.
func (h holder) conflicts(other holder) bool {
	exclusive := h.mode == Exclusive || other.mode == Exclusive
	bothFlock := h.hasFlock && other.hasFlock
	return exclusive && !bothFlock
}

// addHolder takes an emulated lock. If f is not open for writing, it only checks for conflicts.
func addHolder(f *os.File, mode Mode, hasFlock bool) error {
	self := holder{id: rand.Text()[:12], mode: mode, hasFlock: hasFlock, host: thisHost(), pid: os.Getpid(), fd: int(f.Fd())}
	removeHolder(f)

	// Check before writing, because a write renews the lease of dead holders.
	holders, err := readHolders(f)
	info, statErr := f.Stat()
	if err = errors.Join(err, statErr); err != nil {
		return err
	}
	var dead strings.Builder
	for _, h := range holders {
		if h.isFile(f) || !h.mayLive(info) {
			dead.WriteString("\n" + h.id)
		} else if h.conflicts(self) {
			return ErrLocked
		}
	}
	if flags, err := fcntl(f, syscall.F_GETFL, 0); err != nil || flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		return err
	}

	if err := appendEntry(f, dead.String()+self.String()); err != nil {
		return err
	}
	holders, err = readHolders(f)
	at := slices.Index(holders, self)
	if err == nil && (at < 0 || slices.ContainsFunc(holders[:at], self.conflicts)) {
		err = ErrLocked
	}
	if err == nil && mode == Exclusive {
		err = replaceLog(f, self.String())
	}
	if err != nil {
		removeHolder(f)
		return err
	}
	renewWhileOpen(f)
	return nil
}

// removeHolder ends the emulated lock of f, if it has one. After a failure, the lock ends when f is closed.
func removeHolder(f *os.File) {
	holders, _ := readHolders(f)
	for _, h := range holders {
		if h.isFile(f) {
			appendEntry(f, "\n"+h.id) //nolint:errcheck // see above
		}
	}
}

// appendEntry appends to the log in one write.
func appendEntry(f *os.File, entry string) error {
	if _, err := fcntl(f, syscall.F_SETFL, syscall.O_APPEND); err != nil {
		return err
	}
	_, err := f.WriteString(entry)
	_, resetErr := fcntl(f, syscall.F_SETFL, 0)
	return errors.Join(err, resetErr, f.Sync()) // NFS shows a write to other hosts only after a sync
}

// replaceLog shortens the log to the record of its exclusive holder. It truncates last, so that the file
// contains that record at all times.
func replaceLog(f *os.File, record string) error {
	n, err := f.WriteAt([]byte(record+"\n"), 0)
	if err != nil {
		return err
	}
	return f.Truncate(int64(n))
}

// renewWhileOpen rewrites the newline at the start of f periodically, until f is closed.
func renewWhileOpen(f *os.File) {
	time.AfterFunc(renewInterval, func() {
		if _, err := f.WriteAt([]byte("\n"), 0); !errors.Is(err, fs.ErrClosed) {
			f.Sync() //nolint:errcheck // the next renewal tries again
			renewWhileOpen(f)
		}
	})
}

func fcntl(f *os.File, command, arg int) (int, error) {
	result, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), uintptr(command), uintptr(arg))
	if errno != 0 {
		return 0, errno
	}
	return int(result), nil
}
