package process

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Errors for resource limits that users sometimes reach. Each includes a hint.
var (
	errProcesses   = hint.Errorf(errors.New("too many processes and threads for this user"), "stop some processes, or raise the limit with ulimit -u")
	errFiles       = hint.Errorf(errors.New("the limit on open files is too low"), "raise the limit with ulimit -n")
	errMemory      = hint.Errorf(errors.New("memory is exhausted or limited"), "check the limit with ulimit -v")
	errArgsTooLong = hint.Errorf(errors.New("the arguments and environment are too long for this system"), "pass long values in a file")
)

// explainLimit wraps err with an explanation if it was caused by a resource limit. Otherwise it returns err
// unchanged.
func explainLimit(err error) error {
	for errno, limit := range map[syscall.Errno]error{syscall.EAGAIN: errProcesses, syscall.EMFILE: errFiles, syscall.ENFILE: errFiles,
		syscall.ENOMEM: errMemory, syscall.E2BIG: errArgsTooLong} {
		if errors.Is(err, errno) {
			return fmt.Errorf("%w: %w", err, limit)
		}
	}
	return err
}

// Crashed reports whether the output of a Zorilla program shows that the Go runtime crashed on a resource
// limit. If so, it returns a short error, with a hint, to show in place of the runtime's long crash
// report.
func Crashed(output string) (why error, ok bool) {
	for text, limit := range map[string]error{"failed to create new OS thread": errProcesses, "pthread_create failed": errProcesses,
		"out of memory": errMemory, "failed to reserve": errMemory, "cannot allocate memory": errMemory} {
		if strings.Contains(output, text) && (strings.Contains(output, "fatal error:") || strings.Contains(output, "SIGABRT")) {
			return limit, true
		}
	}
	return nil, false
}
