package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/envdir"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/store"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Config specifies which files are watched.
type Config struct {
	Dir   string
	Globs glob.List
	Store *store.Store
	// Processes returns the program's process IDs. It returns none if the program is not running or was
	// asked to stop.
	Processes func() []int
	// Poll disables inotify.
	Poll bool
	// Umask is the program's umask. Restored files and their directories are created under it.
	Umask disk.Umask
	// Overlayfs is nil unless the program runs on an overlayfs mount.
	Overlayfs *Overlayfs
	// Aliases are further absolute paths under which the program sees Dir.
	Aliases []string
}

// A scanner finds and reads the files that a program has created or changed.
type scanner struct {
	Config
	seenAs  string // the path under which the program sees Dir
	matches func(name string) bool
	inputs  changes.Baseline // files that existed before the program started
	began   time.Time        // when the inputs were recorded; zero before that
	clock   *changes.Clock
	events  notifier
}

// A capturedFile is a file of a [Version], with the stamp that it had when it was read.
type capturedFile struct {
	File
	stamp    changes.Stamp
	complete bool
	// recent is the number of leading chunks that were read while the stamp was recent. They can change although
	// the stamp does not.
	recent int
}

// hasRecentChunks reports whether a file still has the chunks that f counts as recent.
func (f *capturedFile) hasRecentChunks(file *os.File) bool {
	var offset int64
	for _, c := range f.Chunks[:f.recent] {
		if !hasChunk(file, c, offset) {
			return false
		}
		offset += int64(c.Size)
	}
	return true
}

func hasChunk(file *os.File, c wire.Chunk, offset int64) bool {
	data := make([]byte, c.Size)
	_, err := file.ReadAt(data, offset)
	return err == nil && staging.ChunkOf(data) == c
}

// isInternal reports whether a path names one of Zorilla's own files instead of one of the program's.
func isInternal(name string) bool { return strings.HasPrefix(name, ".zorilla-") }

// newScanner returns a scanner that has no inputs.
func newScanner(cfg Config, matches func(string) bool) (t *scanner, err error) {
	if cfg.Dir, err = filepath.EvalSymlinks(cfg.Dir); err != nil { //nolint:forbidigo // the program has not started yet
		return nil, err
	}
	t = &scanner{Config: cfg, seenAs: cfg.Dir, matches: matches, clock: changes.NewClock(cfg.Dir)}
	if cfg.Overlayfs != nil {
		if t.seenAs, err = filepath.EvalSymlinks(cfg.Overlayfs.Lower); err != nil { //nolint:forbidigo // likewise
			return nil, err
		}
		t.events.onOverlayfs = true
	}
	t.events.relevant = func(name string, isDir bool) bool { return matches(name) || (isDir && cfg.Globs.Enters(name)) }
	return t, nil
}

// recordInputs records the matching files that exist now. Later scans omit them unless they change.
func (sc *scanner) recordInputs(ctx context.Context) error {
	found, err := sc.scan(ctx, nil)
	sc.began = time.Now()
	if len(found) == 0 || err != nil {
		return err
	}
	root, err := disk.OpenRoot(sc.Dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for name, s := range found {
		sc.inputs.Record(ctx, root, name, s, sc.clock)
	}
	return nil
}

// listen makes the next scan start watching the directories.
func (sc *scanner) listen() {
	if !sc.Poll {
		sc.events.open()
	}
}

// scan lists the matching files, links and directories, except for unchanged inputs. It does not follow
// links or enter mounted file systems. It leaves out the environments that the globs do not name.
//
// If a captured file has changed although its stamp has not, scan clears the change time of its stamp in captured.
func (sc *scanner) scan(ctx context.Context, captured map[string]capturedFile) (map[string]changes.Stamp, error) {
	found := make(map[string]changes.Stamp)
	root, err := disk.OpenRoot(sc.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()

	top, err := root.Stat(".")
	if err != nil {
		return nil, err
	}

	envs := envdir.Filter{Globs: sc.Globs}
	var entered bool
	w := changes.Walker{Select: sc.events.relevant}

	w.Enter = func(e *changes.Entry) bool {
		has := func(name string) bool {
			_, err := e.Dir.Lstat(e.Base + "/" + name)
			return err == nil
		}
		entered = disk.DeviceOf(e.Info) == disk.DeviceOf(top) && !envs.LeavesOut(e.Path, has)
		if entered {
			sc.events.add(sc.Dir, e.Path) // watch the directory before it is listed
		}
		return entered
	}

	w.Visit = func(e *changes.Entry) error {
		wanted := e.Info.Mode().IsRegular() || e.Info.Mode()&fs.ModeSymlink != 0 || (e.Info.IsDir() && entered)
		if !wanted || !sc.matches(e.Path) || sc.inputs.Verify(e, sc.clock) {
			return e.Err
		}
		if len(found) == maxFiles {
			return hint.Errorf(fmt.Errorf("more than %d files match the patterns", maxFiles), fewerFilesHint)
		}
		_, info := sc.content(root, e.Path, e.Info)
		found[e.Path] = changes.StampOf(info)
		if f := captured[e.Path]; f.stamp == found[e.Path] {
			captured[e.Path] = sc.verify(f, e)
		}
		return e.Err
	}

	sc.events.add(sc.Dir, "")
	if err := w.Walk(ctx, root); err != nil && !errors.Is(err, fs.ErrNotExist) { // the program may remove its directory
		return nil, err
	}
	return found, nil
}

// verify compares a captured file with the entry that has its path and stamp, and returns the updated record.
func (sc *scanner) verify(f capturedFile, e *changes.Entry) capturedFile {
	if f.Link != "" {
		if target, _ := e.Dir.Readlink(e.Base); sc.linkTarget(e.Path, target) != f.Link {
			f.stamp.Changed = 0
		}
	}
	if f.recent == 0 {
		return f
	}

	settled := !sc.clock.IsRecent(f.stamp)
	file, err := disk.FS{Dir: e.Dir}.OpenRegular(e.Base)
	if err != nil {
		f.stamp.Changed = 0
		return f
	}
	defer file.Close()

	switch {
	case !f.hasRecentChunks(file):
		f.stamp.Changed = 0
	case settled:
		f.recent = 0
	}
	return f
}

// An entry is a link, a directory or an open regular file that is being copied into a snapshot.
type entry struct {
	capturedFile
	file   *os.File // nil for a link or directory
	info   fs.FileInfo
	source string // the path from which the content is read; see [scanner.content]
}

// maxOpen is how many files are open at once.
const maxOpen = 128

// each opens the named files in batches, and calls visit for each batch. It skips files that no longer
// exist. The program may replace or remove a file while it is open here.
func (sc *scanner) each(names []string, visit func([]*entry) error) error {
	root, err := disk.OpenRoot(sc.Dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for some := range slices.Chunk(names, maxOpen) {
		var list []*entry
		for _, name := range some {
			if e, failed := sc.openEntry(root, name); failed == nil {
				list = append(list, e)
			} else if !errors.Is(failed, fs.ErrNotExist) {
				err = failed
			}
		}

		if err == nil {
			err = visit(list)
		}
		for _, e := range list {
			if e.file != nil {
				e.file.Close()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (sc *scanner) openEntry(root *os.Root, name string) (e *entry, err error) {
	e = new(entry)
	if e.info, err = root.Lstat(name); err != nil {
		return nil, err
	}

	e.source, e.info = sc.content(root, name, e.info)
	e.Mode = uint32(e.info.Mode().Perm())
	e.Path = name
	e.complete = true
	switch {
	case e.info.IsDir():
		e.Mode |= wire.ModeDir
	case !e.info.Mode().IsRegular():
		e.Mode |= wire.ModeLink
		e.Link, err = root.Readlink(name)
		e.Link = sc.linkTarget(name, e.Link)
	default:
		if e.file, err = root.OpenFile(e.source, disk.ReadFlags, 0); err != nil {
			return nil, err
		}
		if e.info, err = e.file.Stat(); err != nil {
			e.file.Close()
			return nil, err
		}
		e.Size = e.info.Size()
		e.Modified = e.info.ModTime().UnixNano()
	}

	e.stamp = changes.StampOf(e.info)
	return e, err
}

// portableTarget rewrites the target of a link that stays in dir so that it also works in the directory of
// the next attempt, and passes [tree.IsInnerLink]. The path dir must not contain symbolic links.
func portableTarget(dir, name, target string) string {
	if tree.IsInnerLink(name, target) {
		return target
	}

	abs := target
	if !filepath.IsAbs(target) {
		abs = filepath.Dir(filepath.Join(dir, name)) + "/" + target // Join would remove ".." without regard to links
	}
	if !strings.HasPrefix(abs, dir+"/") || strings.Contains(abs, "/..") {
		parent, base := filepath.Split(abs)
		real, err := filepath.EvalSymlinks(parent) //nolint:forbidigo // the result is used only if it is in dir, and only as text
		if err != nil {
			return target
		}
		abs = filepath.Join(real, base)
	}

	rel, ok := disk.RelInside(dir, abs)
	if !ok {
		return target
	}
	return strings.Repeat("../", strings.Count(name, "/")) + filepath.ToSlash(rel)
}

// clockTick is the resolution of the timestamps of most file systems.
const clockTick = 10 * time.Millisecond

// findWriters marks the files that the program has open for writing as incomplete. If the program is no
// longer running it marks all files, because a program that dies also closes its files.
func (sc *scanner) findWriters(ctx context.Context, list []*entry) {
	backoff.Sleep(ctx, clockTick) // few stamps are recent after this, so few chunks must be read again
	pids := sc.Processes()
	written := BeingWritten(sc.Dir, append([]string{sc.seenAs}, sc.Aliases...), pids)
	for _, e := range list {
		e.complete = e.file == nil || (len(pids) > 0 && !written(e.info))
	}
}

// tailPiece is the size of the last chunks of a growing file. They are small, so that little has to be
// sent again after an append.
const tailPiece = 32 << 10

// read reads the rest of the file, after the chunks that e already lists. It stores each chunk in the
// snapshot v, unless its digest is in the map skip. It returns false if the file has shrunk. It marks e as
// incomplete if the file changed while it was read.
func (e *entry) read(ctx context.Context, v *Version, skip map[wire.Digest]bool, grows bool, clock *changes.Clock) (bool, error) {
	if e.file == nil {
		return true, nil
	}

	size := wire.ChunkSize(e.Size)
	buf := make([]byte, min(size, e.Size))
	holes := e.Size > size && disk.ReportsHoles(e.file)
	for off := size * int64(len(e.Chunks)); off < e.Size; off += size {
		if grows && e.Size-off < size {
			size = tailPiece
		}
		if clock.IsRecent(e.stamp) {
			e.recent = len(e.Chunks) + 1
		}

		data := buf[:min(size, e.Size-off)]
		c := wire.Chunk{Size: uint32(len(data))}
		if !holes || disk.NextData(e.file, off, e.Size) < off+int64(len(data)) {
			if _, err := e.file.ReadAt(data, off); errors.Is(err, io.EOF) {
				e.complete = false
				return false, nil
			} else if err = cmp.Or(err, context.Cause(ctx)); err != nil {
				return false, err
			}
			c = staging.ChunkOf(data)
		}

		e.Chunks = append(e.Chunks, c)
		if !c.IsHole() && !skip[c.Digest] {
			if err := v.Put(c.Digest, data); err != nil {
				return false, err
			}
		}
	}

	now, err := e.file.Stat()
	if err != nil {
		return false, err
	}
	e.complete = e.complete && now.Size() == e.Size && now.ModTime().UnixNano() == e.Modified && e.hasRecentChunks(e.file)
	return now.Size() >= e.Size, nil
}

// seal adds the files to the snapshot v, and completes it with [Version.Seal].
func seal(v *Version, files map[string]capturedFile) error {
	for _, f := range files {
		v.Files = append(v.Files, f.File)
	}
	return v.Seal()
}
