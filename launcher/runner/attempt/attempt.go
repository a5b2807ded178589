// Package attempt describes the attempts of workers and tasks for the user: their times, their signals, the end of
// their output, and the warnings about them.
package attempt

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Seconds converts d to seconds with four decimals, which keeps events short. Only zero becomes 0, because that means
// unknown.
func Seconds(d time.Duration) float64 {
	const step = 100 * time.Microsecond
	if d <= 0 {
		return 0
	}
	return float64(max(d.Round(step)/step, 1)) / float64(time.Second/step)
}

// SignalName returns the name of signal n in Linux's numbering. It does not use this machine's numbering, because nodes
// may run a different operating system.
func SignalName(n int) string {
	names := [...]string{
		1: "SIGHUP", 2: "SIGINT", 3: "SIGQUIT", 4: "SIGILL", 5: "SIGTRAP", 6: "SIGABRT", 7: "SIGBUS", 8: "SIGFPE",
		9: "SIGKILL", 10: "SIGUSR1", 11: "SIGSEGV", 12: "SIGUSR2", 13: "SIGPIPE", 14: "SIGALRM", 15: "SIGTERM",
		24: "SIGXCPU", 25: "SIGXFSZ", 31: "SIGSYS",
	}
	if n > 0 && n < len(names) && names[n] != "" {
		return names[n]
	}
	return "signal " + strconv.Itoa(n)
}

// MaxText is the length limit for the last line of an output, and similar text, in an event.
const MaxText = 200

// endSize is the number of bytes at the end of an output file that are searched for the last line, and for the
// cause of a failure.
const endSize = 2 * tasks.MaxObject

// OutputEnds returns the last bytes of the files stdout and stderr in dir.
func OutputEnds(dir string) tasks.OutputEnds {
	return tasks.OutputEnds{Stdout: outputEnd(filepath.Join(dir, "stdout")), Stderr: outputEnd(filepath.Join(dir, "stderr"))}
}

// outputEnd returns the last bytes of a file. The result is empty if the file cannot be read.
func outputEnd(path string) []byte {
	info, err := os.Stat(path) // most files are empty, and Stat is cheaper than Open
	if err != nil || info.Size() == 0 {
		return nil
	}

	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()

	buf := make([]byte, min(info.Size(), endSize))
	n, _ := f.ReadAt(buf, max(0, info.Size()-endSize))
	return buf[:n]
}
