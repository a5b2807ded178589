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

// outputs identifies what a program writes to.
type outputs struct {
	dir   string    // see [Spec].ResultsDir; empty if writers get no time
	pipes [2]uint64 // the inode numbers of stdout and stderr
}

func outputsOf(dir string, stdout, stderr int) outputs {
	o := outputs{dir: dir}
	if dir == "" {
		return o
	}

	for i, fd := range []int{stdout, stderr} {
		var stat unix.Stat_t
		if unix.Fstat(fd, &stat) == nil {
			o.pipes[i] = stat.Ino
		}
	}
	return o
}

// AwaitWriters applies [Spec].ResultsDir in process 1 of a PID namespace, whose exit would kill all writers. Call it after
// the program has succeeded, and pass the result to [ReportUnfinished].
func AwaitWriters(resultsDir string) (unfinished []string) {
	var g guardState // a guard without a worker
	g.outputs = outputsOf(resultsDir, unix.Stdout, unix.Stderr)
	return g.awaitWriters(nil)
}

// awaitWriters waits until no descendant is a writer, and returns the files that are still open then. It stops waiting
// when one of the descriptors in interrupts is ready.
func (g *guardState) awaitWriters(interrupts []unix.PollFd) (unfinished []string) {
	if g.outputs.dir == "" {
		return nil
	}

	deadline := time.Now().Add(WriterTimeout)
	hadWriters := true
	for pause := writerBackoff.First; ; pause = writerBackoff.Next(pause) {
		list, _ := g.descendants() // after an error, no writer is known
		files, hasWriters := g.outputs.openIn(list)

		// One check can miss a process that has just been forked, if its parent has exited meanwhile.
		haveFinished := !hasWriters && !hadWriters
		if len(list) == 0 || haveFinished || time.Now().After(deadline) {
			return files
		}
		hadWriters = hasWriters

		if n, err := wait(interrupts, pause); n > 0 || (err != nil && !errors.Is(err, unix.EINTR)) {
			return files
		}
	}
}

// openIn reports whether one of the processes is a writer. It returns the files that they have open for writing, relative
// to o.dir.
func (o outputs) openIn(list []procstat.Process) (files []string, hasWriters bool) {
	dir, err := filepath.EvalSymlinks(o.dir)
	if err != nil {
		dir = o.dir
	}

	size := 0
	for _, p := range list {
		for _, target := range writtenBy(p.PID) {
			name, isFile := strings.CutPrefix(target, dir+"/")
			hasWriters = hasWriters || isFile || o.isPipe(target)

			isNew := isFile && !slices.Contains(files, name)
			if isNew && size+len(name) < maxUnfinished {
				files = append(files, name)
				size += len(name) + 1
			}
		}
	}
	return files, hasWriters
}

// isPipe reports whether the target of a link in /proc is the program's stdout or stderr.
func (o outputs) isPipe(target string) bool {
	return slices.ContainsFunc(o.pipes[:], func(inode uint64) bool {
		return target == "pipe:["+strconv.FormatUint(inode, 10)+"]"
	})
}

// writtenBy returns the targets of the descriptors that a process has open for writing, except deleted files.
func writtenBy(pid int) (targets []string) {
	const ownerMayWrite fs.FileMode = 0o200 // the mode of such a link shows how its file was opened

	dir := "/proc/" + strconv.Itoa(pid) + "/fd/"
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
