package process

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// A shell does not wait for a process substitution such as >(gzip >out.gz). In a terminal, that process finishes a moment
// after the script. A writer is such a process: it has outlived a successful program, and has the program's output or
// one of its files open. Writers get [WriterTimeout] to finish. All other processes are killed without a wait.

// maxUnfinished limits the total length of the names in [Exit].Unfinished, so that they fit in one write to a pipe.
const maxUnfinished = 4000

// writerBackoff paces the checks for writers. Most have finished within milliseconds.
var writerBackoff = backoff.Policy{First: time.Millisecond, Max: 100 * time.Millisecond}

// outputs holds the result directories and the standard files of a program.
type outputs struct {
	dirs []string // see [Spec].ResultDirs; empty if writers get no time

	// The program's standard files, under the names that /proc gives to pipes.
	stdin, stdout, stderr string
}

func outputsOf(dirs []string, stdin, stdout, stderr int) outputs {
	if len(dirs) == 0 {
		return outputs{}
	}
	return outputs{dirs: dirs, stdin: pipeName(stdin), stdout: pipeName(stdout), stderr: pipeName(stderr)}
}

// pipeName returns the target of the links in /proc to a descriptor's file, provided that it is a pipe.
func pipeName(fd int) string {
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil {
		return ""
	}
	return "pipe:[" + strconv.FormatUint(stat.Ino, 10) + "]"
}

// AwaitWriters applies [Spec].ResultDirs in process 1 of a PID namespace, whose exit would kill all writers. Call it after
// the program has succeeded, and pass the result to [ReportUnfinished].
func AwaitWriters(resultDirs []string) (unfinished []string) {
	var g guardState // a guard without a worker, which reaps and lists the descendants of this process
	g.outputs = outputsOf(resultDirs, unix.Stdin, unix.Stdout, unix.Stderr)
	return g.awaitWriters(nil)
}

// awaitWriters waits until no descendant is a writer, and returns [Exit].Unfinished. It stops waiting when one of the
// descriptors in interrupts is ready.
func (g *guardState) awaitWriters(interrupts []unix.PollFd) (unfinished []string) {
	if len(g.outputs.dirs) == 0 {
		return nil
	}

	deadline := time.Now().Add(WriterTimeout)
	hadWriters := true
	isInterrupted := false
	for pause := writerBackoff.First; ; pause = writerBackoff.Next(pause) {
		list, _ := g.descendants() // after an error, no writer is known
		unfinished, hasWriters := g.outputs.openIn(list)

		// One check can miss a process that has just been forked, if its parent has exited meanwhile.
		haveFinished := !hasWriters && !hadWriters
		if len(list) == 0 || haveFinished || isInterrupted || time.Now().After(deadline) {
			return fitting(unfinished)
		}
		hadWriters = hasWriters

		n, err := wait(interrupts, pause)
		isInterrupted = n > 0 || (err != nil && !errors.Is(err, unix.EINTR))
	}
}

// fitting returns the distinct names, as far as they fit in [maxUnfinished].
func fitting(names []string) (list []string) {
	size := 0
	for _, name := range names {
		if !slices.Contains(list, name) && size+len(name) < maxUnfinished {
			list = append(list, name)
			size += len(name) + 1
		}
	}
	return list
}

// openIn reports whether one of the processes is a writer. It returns what would be unfinished if they were killed.
func (o outputs) openIn(list []procstat.Process) (unfinished []string, hasWriters bool) {
	var written []string           // by any of the processes
	var holders []procstat.Process // those that have the program's output open
	for _, p := range list {
		targets := writtenBy(p.PID)
		written = append(written, targets...)
		if slices.Contains(targets, o.stdout) || slices.Contains(targets, o.stderr) {
			holders = append(holders, p)
		}
	}

	if slices.ContainsFunc(holders, func(p procstat.Process) bool { return o.isBusyFilter(p, written) }) {
		unfinished = append(unfinished, PipedInput)
	}
	for _, dir := range o.dirs {
		unfinished = append(unfinished, filesBelow(dir, written)...)
	}
	return unfinished, len(holders) > 0 || len(unfinished) > 0
}

// isBusyFilter reports whether a process reads from a pipe whose writers have ended, and still computes or has not read
// everything. Written has the targets of all descriptors that are open for writing.
func (o outputs) isBusyFilter(p procstat.Process, written []string) bool {
	stdin := descriptorsOf(p.PID) + "0"
	input, _ := os.Readlink(stdin) // the process may have closed it
	isProgramsPipe := strings.HasPrefix(input, "pipe:") && input != o.stdin
	if !isProgramsPipe || slices.Contains(written, input) {
		return false
	}
	if p.Runnable {
		return true
	}

	fd, err := unix.Open(stdin, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	unread, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
	return err == nil && unread > 0
}

// filesBelow returns the paths that are below dir, spelled with dir. The given paths have no symbolic links.
func filesBelow(dir string, paths []string) (files []string) {
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil { // the directory exists only for the worker
		resolved = dir
	}
	for _, path := range paths {
		if name, isBelow := strings.CutPrefix(path, resolved+"/"); isBelow {
			files = append(files, dir+"/"+name)
		}
	}
	return files
}

func descriptorsOf(pid int) string { return "/proc/" + strconv.Itoa(pid) + "/fd/" }

// writtenBy returns the targets of the descriptors that a process has open for writing, except deleted files.
func writtenBy(pid int) (targets []string) {
	const ownerMayWrite fs.FileMode = 0o200 // the mode of such a link shows how its file was opened

	dir := descriptorsOf(pid)
	entries, _ := os.ReadDir(dir) // the process may have exited
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || info.Mode()&ownerMayWrite == 0 {
			continue
		}
		if target, err := os.Readlink(dir + e.Name()); err == nil && !strings.HasSuffix(target, " (deleted)") {
			targets = append(targets, target)
		}
	}
	return targets
}
