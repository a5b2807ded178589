package follow

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A program that continues from a checkpoint does not repeat the steps before it, so the logs and
// results of those steps exist only in the files of the earlier start. A result comes from one
// attempt, so these files are kept beside it, in replaced/NAME.start-N.

// Carried records that attempt a gets all files of the previous attempt, so that none need to be kept.
func (f *Follower) Carried(a wire.Attempt) { f.carried.Store(a, true) }

// keepEarlierStart moves aside the files already received from a worker or task, before attempt a
// continues from a checkpoint. Running reports whether that attempt still counts.
func (f *Follower) keepEarlierStart(a wire.Attempt, running func() bool) {
	if _, done := f.carried.LoadOrStore(a, true); done {
		return
	}

	isWorkerLog := func(name string) bool {
		// Ignore the suffix that a worker's earlier logs get when its next attempt is assigned to a pilot.
		stream, _, _ := strings.Cut(name, ".start-")
		return !f.cfg.Units.Tasks && isLog(stream)
	}

	dir := f.earlierStartDir(a.Rank, a.Attempt-1)
	moved, err := f.Live.MoveAside(a.Rank, dir, isWorkerLog, running)
	if moved || err != nil {
		f.reportEarlierStart(a.Rank, dir, err)
	}
}

func isLog(name string) bool { return name == "stdout" || name == "stderr" }

// KeepSavedFiles copies the files that a worker saved when it was stopped to the directory for its earlier
// attempts. It is called when the worker continues from a checkpoint at another site.
func (f *Follower) KeepSavedFiles(rank uint32) {
	restartFiles := f.cfg.Outputs.RestartFiles
	dir := f.earlierStartDir(rank, restartFiles.Attempt(rank))
	restartFiles.Export(rank, dir, func(err error) { f.reportEarlierStart(rank, dir, err) })
}

// earlierStartDir returns an unused path in the output directory for the files of an attempt. Each run of
// a sweep restarts the attempt numbers, so the number in the path may be higher than attempt.
func (f *Follower) earlierStartDir(rank, attempt uint32) string {
	for n := max(attempt, 1); ; n++ {
		dir := path.Join(record.ReplacedDir, fmt.Sprintf("%s.start-%d", f.cfg.Units.Name(rank), n))
		if _, err := f.cfg.Out.Root.Lstat(dir); err != nil {
			return dir
		}
	}
}

// reportEarlierStart emits a warning with the location of the files of an earlier attempt, or with the
// reason why they could not be saved.
func (f *Follower) reportEarlierStart(rank uint32, dir string, err error) {
	if err != nil {
		f.warn(rank, "cannot save the files of the previous attempt: "+results.DiskReason(err))
	} else if f.dropState(dir) {
		f.warn(rank, "a restart from a checkpoint gets only the files that --checkpoint names; the logs and results of the previous attempt are in "+filepath.Join(f.cfg.Out.Path, record.ReplacedDir))
	}
}

// dropState removes the checkpoint files, and the files that --return does not match, from the directory
// of an earlier attempt. It reports whether any files remain.
func (f *Follower) dropState(dir string) (left bool) {
	root := f.cfg.Out.Root
	state, _ := glob.ParseList(f.cfg.Job.Checkpoint) // ignore the errors: the checkpoint and output globs were validated earlier
	outputs, _ := glob.ParseList(f.cfg.Job.Outputs)

	isResult := func(name string) bool { return len(outputs) == 0 || outputs.Match(name) }
	linked := linkedFiles(root, dir, func(name string) bool { return isResult(name) && !state.Match(name) })

	dirs := []string{record.ReplacedDir}
	fs.WalkDir(root.FS(), dir, func(at string, d fs.DirEntry, err error) error { //nolint:errcheck // files that cannot be listed are kept
		name := strings.TrimPrefix(at, dir+"/")
		switch {
		case err != nil: // an entry that cannot be listed stays
		case d.IsDir():
			dirs = append(dirs, at)
		case isLog(name), linked.Has(name):
			left = true
		case state.Match(name), strings.HasPrefix(name, ".zorilla-"), !isResult(name):
			root.Remove(at) // a failure only wastes disk space
		default:
			left = true
		}
		return nil
	})

	if left {
		dirs = dirs[2:]
	}
	for _, at := range slices.Backward(dirs) {
		root.Remove(at) // succeeds only if the directory is empty
	}
	return left
}

// linkedFiles returns the paths in a directory that its selected links need.
func linkedFiles(root *os.Root, dir string, selects func(name string) bool) *tree.Reach {
	targets := make(map[string]string)
	fs.WalkDir(root.FS(), dir, func(at string, d fs.DirEntry, err error) error { //nolint:errcheck // dropState keeps what cannot be listed
		if err == nil && d.Type() == fs.ModeSymlink {
			target, _ := root.Readlink(at)
			targets[strings.TrimPrefix(at, dir+"/")] = filepath.ToSlash(target)
		}
		return nil
	})
	return tree.NewReach(tree.ReachQuery{
		Links:   slices.Collect(maps.Keys(targets)),
		Target:  func(name string) string { return targets[name] },
		Selects: selects,
	})
}
