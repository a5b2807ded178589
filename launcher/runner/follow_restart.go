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

// earlierDir is the subdirectory of the output directory that holds the files of earlier attempts of
// programs that were restarted from a checkpoint.
const earlierDir = "replaced"

// keepEarlierStart moves aside the files already received from a worker or task, before attempt a
// continues from a checkpoint.
func (j *jobRun) keepEarlierStart(a wire.Attempt) {
	if _, done := j.carried.LoadOrStore(a, true); done {
		return
	}
	dir := j.earlierStartDir(a.Rank, a.Attempt-1)
	moved, err := j.live.MoveAside(a.Rank, dir, func(name string) bool {
		// Ignore the suffix that a worker's earlier logs get when its next attempt is assigned to a pilot.
		stream, _, _ := strings.Cut(name, ".start-")
		return j.sweep == nil && (stream == "stdout" || stream == "stderr")
	})
	if moved || err != nil {
		j.reportEarlierStart(a.Rank, dir, err)
	}
}

// keepSavedFiles copies the files that a worker saved when it was stopped to the directory for its earlier
// attempts. It is called when the worker continues from a checkpoint at another site.
func (j *jobRun) keepSavedFiles(rank uint32) {
	dir := j.earlierStartDir(rank, j.saves.Attempt(rank))
	j.saves.Export(rank, dir, func(err error) { j.reportEarlierStart(rank, dir, err) })
}

// earlierStartDir returns an unused path in the output directory for the files of an attempt. Each run of
// a sweep restarts the attempt numbers, so the number in the path may be higher than attempt.
func (j *jobRun) earlierStartDir(rank, attempt uint32) string {
	for n := max(attempt, 1); ; n++ {
		dir := path.Join(earlierDir, fmt.Sprintf("%s.start-%d", j.dirOf(rank), n))
		if _, err := j.out.Root.Lstat(dir); err != nil {
			return dir
		}
	}
}

// reportEarlierStart emits a warning with the location of the files of an earlier attempt, or with the
// reason why they could not be saved.
func (j *jobRun) reportEarlierStart(rank uint32, dir string, err error) {
	if err != nil {
		j.warnAboutFiles(rank, "cannot save the files of the previous attempt: "+results.DiskReason(err))
	} else if j.dropState(dir) {
		j.warnAboutFiles(rank, "a restart from a checkpoint gets only the files that --checkpoint names; the logs and results of the previous attempt are in "+filepath.Join(j.out.Path, earlierDir))
	}
}

// dropState removes the checkpoint files, and the files that --output does not match, from the directory
// of an earlier attempt. It reports whether any files remain.
func (j *jobRun) dropState(dir string) (left bool) {
	state, _ := glob.ParseList(j.job.Checkpoint) // ignore the errors: the checkpoint and output globs were validated earlier
	outputs, _ := glob.ParseList(j.job.Outputs)
	dirs := []string{earlierDir}
	fs.WalkDir(j.out.Root.FS(), dir, func(at string, d fs.DirEntry, err error) error { //nolint:errcheck // files that cannot be listed are kept
		name := strings.TrimPrefix(at, dir+"/")
		switch {
		case err != nil:
		case d.IsDir():
			dirs = append(dirs, at)
		case name == "stdout" || name == "stderr":
			left = true
		case state.Match(name), strings.HasPrefix(name, ".zorilla-"), len(outputs) > 0 && !outputs.Match(name):
			j.out.Root.Remove(at) // a failure only wastes disk space
		default:
			left = true
		}
		return nil
	})
	if left {
		dirs = dirs[2:]
	}
	for _, at := range slices.Backward(dirs) {
		j.out.Root.Remove(at) // succeeds only if the directory is empty
	}
	return left
}

// isDone reports whether the task with the given index is done and its result is on this machine.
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
