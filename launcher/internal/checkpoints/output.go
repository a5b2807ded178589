package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

const (
	// DirName is the subdirectory of the output directory that holds the checkpoints of unfinished workers
	// and tasks.
	DirName = "checkpoints"
	// originName is a file in each checkpoint's directory. Its two lines name the site and the run in which the
	// checkpoint was written.
	originName = ".zorilla-site"

	partSuffix = ".part" // marks a directory that is being written
	oldSuffix  = ".old"  // marks a directory that is being removed
)

func (tr *Tracker) dirOf(rank uint32) string { return path.Join(DirName, tr.Name(rank)) }

func (tr *Tracker) remove(name string) error { return disk.Remove(filepath.Join(tr.Out.Name(), name)) }

func (tr *Tracker) rename(from, to string) error {
	return disk.RetryInUse(func() error { return tr.Out.Rename(from, to) })
}

// writePart writes a checkpoint into a temporary directory next to its final one. It skips links that lead
// outside the directory.
func (tr *Tracker) writePart(ctx context.Context, v *snapshot.Version, site string, rank uint32) error {
	part := tr.dirOf(rank) + partSuffix
	if err := cmp.Or(tr.remove(part), tr.Umask.MkdirAll(tr.Out, part, 0o777)); err != nil {
		return err
	}

	root, err := tr.Out.OpenRoot(part)
	if err != nil {
		return err
	}

	err = tr.Umask.WriteFile(root, originName, []byte(site+"\n"+tr.Run))
	var written snapshot.Exported
	if err == nil {
		written, err = snapshot.Export(ctx, v, root, tr.Umask)
	}
	if len(written.Substitutes) > 0 {
		tr.Warn(rank, fmt.Sprintf("this file system cannot represent some files in %s; the files %s list their substitutes, and a rerun gets the originals", DirName, tree.ListName))
	}
	if skipped := written.Skipped; len(skipped) > 0 {
		tr.Warn(rank, fmt.Sprintf("symbolic links that point outside the working directory are not stored in %s, so a rerun will not find them: %s", DirName, format.Shortened(strconv.Quote(skipped[0]), 200)))
	}
	root.Close()
	if err != nil {
		return errors.Join(err, tr.remove(part))
	}
	return nil
}

// install replaces the older checkpoints of the given ranks with those that writePart has written. Each
// new checkpoint is on disk before the older one is removed. It syncs in two rounds, regardless of the
// number of ranks.
func (tr *Tracker) install(ranks []uint32) (err error) {
	if len(ranks) == 0 {
		return nil
	}
	var parts []string
	for _, rank := range ranks {
		parts = append(parts, tr.dirOf(rank)+partSuffix)
	}

	err = tr.Sync(parts...)
	for _, rank := range ranks {
		dir := tr.dirOf(rank)
		if err == nil {
			err = tr.retire(dir)
		}
		if err == nil {
			err = tr.rename(dir+partSuffix, dir)
		}
	}

	if err == nil {
		err = errors.Join(tr.syncDir(filepath.Join(tr.Out.Name(), DirName)), tr.syncDir(tr.Out.Name()))
	}

	for _, rank := range ranks {
		if err == nil {
			tr.remove(tr.dirOf(rank) + oldSuffix) //nolint:errcheck // the next checkpoint tries again
		} else {
			tr.remove(tr.dirOf(rank) + partSuffix) //nolint:errcheck // the first error is more useful
		}
	}
	return err
}

// retire renames a checkpoint's directory before it is removed, so that a killed launcher cannot leave a
// partial checkpoint under the real name.
func (tr *Tracker) retire(dir string) error {
	err := cmp.Or(tr.remove(dir+oldSuffix), tr.rename(dir, dir+oldSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// exportLoop periodically writes the launcher's checkpoints to the output directory, so that they outlive
// this process. It is busy for at most a tenth of the time, unless a pilot is waiting for its checkpoint
// to be written.
func (tr *Tracker) exportLoop(ctx context.Context) {
	for pause := pollInterval; ; {
		select {
		case <-timing.After(ctx, pause):
		case <-tr.urgent:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		tr.exportAll(ctx, true)
		pause = max(pollInterval, 9*time.Since(began))
	}
}

// hurryExport ends the pause of exportLoop, because a caller waits for a checkpoint to reach the disk.
func (tr *Tracker) hurryExport() {
	select {
	case tr.urgent <- struct{}{}:
	default:
	}
}

// installBytes is how many bytes of new checkpoints are written before they replace the older ones, which
// frees the space of those.
const installBytes = 256 << 20

// exportAll writes the new checkpoints to the output directory, and removes those of finished ranks and
// tasks. While the job is running, it leaves half of the free space for results. Calls must not overlap.
func (tr *Tracker) exportAll(ctx context.Context, running bool) {
	type change struct {
		point   *point // the checkpoint to write; nil if the rank or task has finished
		version *snapshot.Version
	}

	changes := make(map[uint32]change)
	tr.mu.Lock()
	best := tr.best((*point).atLauncher)
	for rank, u := range tr.units {
		if p := best(u); p != nil && p != tr.exported[rank] {
			changes[rank] = change{p, tr.Node.Held(p.name.Ticket).Clone()}
		}
	}
	for rank := range tr.exported {
		if tr.isDone(rank) {
			changes[rank].version.Release()
			changes[rank] = change{}
		}
	}
	tr.mu.Unlock()

	finish := func(err error, ranks ...uint32) {
		defer tr.change()()
		for _, rank := range ranks {
			p := changes[rank].point
			switch {
			case p == nil:
				delete(tr.exported, rank)
			case err == nil:
				tr.exported[rank] = p
				p.volatile = false
				delete(tr.earlier, rank)
			case running:
				p.unwritten = true
			default:
				tr.Warn(rank, fmt.Sprintf("cannot write %s to %s: %v", describe(p), tr.dirOf(rank), err))
			}
		}
	}

	var written []uint32
	var bytes int64
	for rank, c := range changes {
		if c.point == nil {
			dir := tr.dirOf(rank)
			finish(cmp.Or(tr.retire(dir), tr.remove(dir+oldSuffix), tr.remove(dir+partSuffix)), rank)
			continue
		}
		size := snapshot.Stored(c.version.Files...)
		err := staging.ErrFull
		if tr.hasRoom(size, running) {
			err = tr.writePart(ctx, c.version, c.point.site, rank)
		}
		c.version.Release()
		if err != nil {
			finish(err, rank)
			continue
		}
		written = append(written, rank)
		bytes = bytes + size
		if bytes >= installBytes {
			finish(tr.install(written), written...)
			written = nil
			bytes = 0
		}
	}

	finish(tr.install(written), written...)
	if len(changes) > 0 || !running {
		removeEmptyDir(tr.Out)
	}
}

// removeEmptyDir removes [DirName] from an output directory if it is an empty directory.
func removeEmptyDir(out *os.Root) {
	if info, err := out.Lstat(DirName); err == nil && info.IsDir() {
		out.Remove(DirName) // succeeds only if the directory is empty
	}
}

func (tr *Tracker) hasRoom(size int64, running bool) bool {
	free, err := disk.Free(tr.Out.Name())
	resultsMayCome := running && !tr.ended.Load()
	if resultsMayCome {
		free /= 2
	}
	return err != nil || size <= free
}

// ResumeBelow returns [wire.Program.ResumeBelow] for a sweep whose output directory may have checkpoints
// of an earlier run. The function index returns the index of a task by its number, or -1.
func ResumeBelow(out *os.Root, index func(number int) int) (below uint32) {
	entries, _ := fs.ReadDir(out.FS(), DirName) // the directory usually does not exist
	for _, e := range entries {
		below = max(below, uint32(index(numberOf(e.Name()))+1))
	}
	return below
}

// An Origin names the site and the run in which a checkpoint was written. They are empty if they are unknown.
type Origin struct{ Site, Run string }

// Origins returns the origin of each checkpoint in the output directory of a sweep, by the number of its task.
func Origins(out string) map[int]Origin {
	origins := make(map[int]Origin)
	entries, _ := os.ReadDir(filepath.Join(out, DirName)) // the directory usually does not exist
	for _, e := range entries {
		number := numberOf(e.Name())
		_, hasNewer := origins[number] // a name sorts before the same name with a suffix
		if number >= 0 && !hasNewer && !strings.HasSuffix(e.Name(), partSuffix) {
			origins[number] = originOf(filepath.Join(out, DirName, e.Name()))
		}
	}
	return origins
}

// originOf returns the origin of the checkpoint in dir.
func originOf(dir string) Origin {
	text, _ := os.ReadFile(filepath.Join(dir, originName))
	site, run, _ := strings.Cut(string(text), "\n")
	return Origin{site, run}
}

// Discard removes the checkpoint with a name such as "task-17" from an output directory. No [Tracker] may be using it.
func Discard(out, name string) error {
	dir := filepath.Join(out, DirName, name)
	if err := cmp.Or(disk.Remove(dir+oldSuffix), disk.Remove(dir+partSuffix)); err != nil {
		return err
	}

	// A killed launcher must not leave a partial checkpoint under the real name.
	if err := os.Rename(dir, dir+partSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.Remove(dir + partSuffix)
}

// DiscardAll is like [Discard] for all tasks of a sweep. It leaves other files, which the user may have added.
func DiscardAll(out *os.Root) (err error) {
	entries, _ := fs.ReadDir(out.FS(), DirName) // the directory usually does not exist
	for _, e := range entries {
		if number := numberOf(e.Name()); number >= 0 {
			err = errors.Join(err, Discard(out.Name(), tasks.Name(number)))
		}
	}
	removeEmptyDir(out)
	return err
}

// numberOf returns the number in the name of a checkpoint's directory, such as "task-17" or "worker-0", or -1.
func numberOf(name string) int {
	name = strings.TrimSuffix(strings.TrimSuffix(name, partSuffix), oldSuffix)
	kind, digits, _ := strings.Cut(name, "-")
	number, err := strconv.Atoi(digits)
	isOwnName := (kind == "task" || kind == "worker") && digits == strconv.Itoa(number)
	if err != nil || !isOwnName {
		return -1
	}
	return number
}

// An earlierCheckpoint is a checkpoint that an earlier launcher has left in the output directory.
type earlierCheckpoint struct {
	wanted, begun, read bool
	err                 error
}

// findEarlier lists the checkpoints of earlier launchers, and repairs a replacement that a killed launcher
// left unfinished. The next export removes the checkpoints of finished tasks.
func (tr *Tracker) findEarlier() {
	if tr.Earlier == nil {
		return
	}

	entries, _ := fs.ReadDir(tr.Out.FS(), DirName) // the directory usually does not exist
	for _, e := range entries {
		index := tr.Earlier.Index(numberOf(e.Name()))
		if index < 0 {
			continue
		}

		rank := uint32(index)
		dir := tr.dirOf(rank)
		if tr.isOfLaterRun(dir) {
			tr.runners[rank] = runner{attempt: math.MaxUint32}
			continue
		}

		tr.exported[rank] = nil
		if tr.Earlier.Done(rank) {
			tr.runners[rank] = runner{attempt: math.MaxUint32}
			continue
		}

		tr.Out.Rename(dir+oldSuffix, dir) //nolint:errcheck // succeeds only if the newer checkpoint was not installed
		if info, err := tr.Out.Lstat(dir); err == nil && info.IsDir() {
			tr.earlier[rank] = new(earlierCheckpoint)
		}
	}
}

// isOfLaterRun reports whether a rerun has written the checkpoint in dir since the run that is taken over has ended. The
// older checkpoint at a hub must not replace it. See TestAttachKeepsCheckpointOfRerun.
func (tr *Tracker) isOfLaterRun(dir string) bool {
	isLater := tr.Earlier.IsLater
	return isLater != nil && isLater(originOf(filepath.Join(tr.Out.Name(), dir)).Run)
}

// wantEarlier requests that a task's checkpoint from an earlier run be read, if there is one. It reports
// whether the caller must wait for the read.
func (tr *Tracker) wantEarlier(rank uint32) (wait bool, err error) {
	e := tr.earlier[rank]
	if e == nil {
		return false, nil
	}
	e.wanted = true
	return !e.read, e.err
}

// readEarlier starts to read the requested checkpoints of earlier runs, and adds them to the catalog.
func (tr *Tracker) readEarlier(ctx context.Context) {
	for rank, e := range tr.earlier {
		if !e.wanted || e.begun || tr.reading == maxCopying {
			continue
		}
		e.begun = true
		tr.reading++

		tr.running.Go(func() {
			dir := filepath.Join(tr.Out.Name(), tr.dirOf(rank))
			site := originOf(dir).Site
			v, err := snapshot.ReadCheckpoint(ctx, snapshot.Config{Dir: dir, Globs: tr.Globs, Store: tr.Node.Store})
			defer tr.change()()
			e.read = true
			tr.reading = tr.reading - 1
			if tr.isDone(rank) {
				v.Release()
			} else if err != nil {
				e.err = hint.Errorf(err, "remove %s to start the task from the beginning", dir)
			} else if v != nil {
				p := &point{name: tr.Node.Hold(v), order: orderOf(0, 1), step: snapshot.StepOf(ctx, v), site: earlierSite(site), announced: time.Now()}
				tr.tickets[p.name.Ticket] = p
				tr.exported[rank] = p
				p.copied = true
				tr.add(rank, p)
			} else {
				tr.Warn(rank, "starting from the beginning, because no file of the earlier checkpoint matches --checkpoint")
			}
		})
	}
}

// earlierSite returns the name in this run of a site of an earlier run. Each session numbers its own guests,
// so an earlier guest gets a name that no guest has.
func earlierSite(name string) string {
	if wire.IsGuest(name) {
		return wire.GuestSite(0)
	}
	return name
}
