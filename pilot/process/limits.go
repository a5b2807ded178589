package process

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
)

// Errors for resource limits that users sometimes reach. Each includes a hint.
var (
	errProcesses = errors.New("this user has reached the limit of processes and threads (ulimit -u); end some, or raise it")
	errFiles     = errors.New("the limit of open files is reached (ulimit -n); raise it")
	errMemory    = errors.New("there is no memory left, or a limit of it is reached (ulimit -v)")
	errWords     = errors.New("arguments and environment are too long for this system; put them into a file")
)

// ofLimit wraps err with an explanation if it was caused by a resource limit. Otherwise it returns err
// unchanged.
func ofLimit(err error) error {
	for errno, limit := range map[syscall.Errno]error{syscall.EAGAIN: errProcesses, syscall.EMFILE: errFiles, syscall.ENFILE: errFiles,
		syscall.ENOMEM: errMemory, syscall.E2BIG: errWords} {
		if errors.Is(err, errno) {
			return fmt.Errorf("%w: %w", limit, err)
		}
	}
	return err
}

// Crashed reports whether the output said of a Zorilla program shows that the Go runtime crashed on a
// resource limit. If so, it returns a short error to show in place of the runtime's long crash report.
func Crashed(said string) (why error, ok bool) {
	for text, limit := range map[string]error{"failed to create new OS thread": errProcesses, "pthread_create failed": errProcesses,
		"out of memory": errMemory, "failed to reserve": errMemory, "cannot allocate memory": errMemory} {
		if strings.Contains(said, text) && (strings.Contains(said, "fatal error:") || strings.Contains(said, "SIGABRT")) {
			return limit, true
		}
	}
	return nil, false
}
