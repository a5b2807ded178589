package runner

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A program that continues from a checkpoint does not repeat the steps before it, so the logs and
// results of those steps exist only in the files of the earlier start. A result comes from one
// attempt, so these files are kept beside it, in replaced/NAME.start-N.

// earlierDir is the directory of the output that has the files of earlier starts.
const earlierDir = "replaced"

// keepEarlierStart moves aside the files that are here of a worker or task, before an attempt
// continues from a checkpoint.
func (j *jobRun) keepEarlierStart(a wire.Attempt) {
	if _, done := j.carried.LoadOrStore(a, true); done {
		return
	}
	dir := j.earlierStartDir(a.Rank, a.Attempt-1)
	moved, err := j.live.MoveAside(a.Rank, dir, func(name string) bool {
		stream, _, _ := strings.Cut(name, ".start-") // those of a worker are renamed when it is granted
		return j.sweep == nil && (stream == "stdout" || stream == "stderr")
	})
	if moved || err != nil {
		j.keptEarlierStart(a.Rank, dir, err)
	}
}

// keepSavedFiles does the same with the saved files of a worker that continues at another site.
func (j *jobRun) keepSavedFiles(rank uint32) {
	dir := j.earlierStartDir(rank, j.saves.Attempt(rank))
	j.saves.Export(rank, dir, func(err error) { j.keptEarlierStart(rank, dir, err) })
}

// earlierStartDir returns an unused path in the output for the files of an attempt. Each run of
// a sweep counts attempts anew, so the number may be a higher one.
func (j *jobRun) earlierStartDir(rank, attempt uint32) string {
	for n := max(attempt, 1); ; n++ {
		dir := path.Join(earlierDir, fmt.Sprintf("%s.start-%d", j.dirOf(rank), n))
		if _, err := j.out.Root.Lstat(dir); err != nil {
			return dir
		}
	}
}

// keptEarlierStart tells the user where the files of an earlier start are, or why they are not kept.
func (j *jobRun) keptEarlierStart(rank uint32, dir string, err error) {
	if err != nil {
		j.warnOfFiles(rank, "the files of its earlier start cannot be kept: "+results.DiskReason(err))
	} else if j.dropState(dir) {
		j.warnOfFiles(rank, "a start from a checkpoint has only the files that --checkpoint names; the logs and results of the start before are in "+filepath.Join(j.out.Path, earlierDir))
	}
}

// dropState removes the files of the checkpoint from the directory of an earlier start, and those
// that --output does not name. It reports whether anything is left.
func (j *jobRun) dropState(dir string) (left bool) {
	state, _ := glob.ParseList(j.job.Checkpoint) // both were checked
	outputs, _ := glob.ParseList(j.job.Outputs)
	dirs := []string{earlierDir}
	fs.WalkDir(j.out.Root.FS(), dir, func(at string, d fs.DirEntry, err error) error { //nolint:errcheck // what cannot be listed stays
		name := strings.TrimPrefix(at, dir+"/")
		switch {
		case err != nil:
		case d.IsDir():
			dirs = append(dirs, at)
		case name == "stdout" || name == "stderr":
			left = true
		case state.Match(name), strings.HasPrefix(name, ".zorilla-"), len(outputs) > 0 && !outputs.Match(name):
			j.out.Root.Remove(at) // it only takes room
		default:
			left = true
		}
		return nil
	})
	if left {
		dirs = dirs[2:]
	}
	for _, at := range slices.Backward(dirs) {
		j.out.Root.Remove(at) // only if it is empty
	}
	return left
}

// isDone reports whether the task with an index is done, and its result is here.
func (s *sweepRun) isDone(index uint32) bool { return s.dir.Row(int(index)).State == tasks.Done }

// isDoneDir is isDone for the name of a task's directory.
func (s *sweepRun) isDoneDir(name string) bool {
	_, digits, _ := strings.Cut(name, "-")
	number, err := strconv.Atoi(digits)
	if err != nil || tasks.Name(number) != name {
		return false
	}
	index := s.tasks.Index(number)
	return index >= 0 && s.isDone(uint32(index))
}
