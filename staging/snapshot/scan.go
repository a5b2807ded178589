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
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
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
}

// A scanner finds and reads the files that a program has created or changed.
type scanner struct {
	Config
	matches func(name string) bool
	inputs  map[string]stamp // files that existed before the program started
	events  notifier
}

// A stamp holds the metadata that is compared to detect a change to a file.
type stamp struct {
	mode               fs.FileMode
	size, mtime, ctime int64
	inode              uint64
}

func stampOf(info fs.FileInfo) stamp {
	if info.IsDir() {
		return stamp{mode: info.Mode()}
	}
	s := stamp{mode: info.Mode(), size: info.Size(), mtime: info.ModTime().UnixNano()}
	s.inode, s.ctime = disk.ChangeStamp(info)
	s.ctime = cmp.Or(s.ctime, s.mtime)
	return s
}

// A capturedFile is a file of a [Version], with the metadata (size, times, inode) that it had when it was
// read.
type capturedFile struct {
	File
	stamp    stamp
	complete bool
}

// isInternal reports whether a path names one of Zorilla's own files instead of one of the program's.
func isInternal(name string) bool { return strings.HasPrefix(name, ".zorilla-") }

func newScanner(cfg Config, matches func(string) bool) (t *scanner, err error) {
	if cfg.Dir, err = filepath.EvalSymlinks(cfg.Dir); err != nil { //nolint:forbidigo // the program has not started yet
		return nil, err
	}
	t = &scanner{Config: cfg, matches: matches}
	t.events.relevant = func(name string, isDir bool) bool { return matches(name) || isDir && cfg.Globs.Enters(name) }
	t.inputs, err = t.scan()
	return t, err
}

// listen makes the next scan start watching the directories.
func (t *scanner) listen() {
	if !t.Poll {
		t.events.open()
	}
}

// scan lists the matching files, links and directories, except for unchanged inputs. It does not follow
// links or enter mounted file systems. It leaves out the environments that the globs do not name.
func (t *scanner) scan() (map[string]stamp, error) {
	found := make(map[string]stamp)
	var device uint64
	envs := envdir.Filter{Globs: t.Globs}
	root, err := disk.OpenRoot(t.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()
	err = fs.WalkDir(confinedFS{disk.FS{Dir: root}, root}, ".", func(name string, d fs.DirEntry, err error) error {
		has := func(entry string) bool {
			_, err := root.Lstat(name + "/" + entry)
			return err == nil
		}
		top := name == "."
		if top {
			name = ""
		}
		var info fs.FileInfo
		if err != nil || top || t.events.relevant(name, d.IsDir()) {
			var statErr error
			info, statErr = lstatInside(root, cmp.Or(name, "."))
			err = cmp.Or(statErr, err)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case top:
			device = disk.DeviceOf(info)
		case d.IsDir() && (info == nil || disk.DeviceOf(info) != device || envs.LeavesOut(name, has)):
			return fs.SkipDir
		case info == nil || !t.matches(name) || info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
		case len(found) == maxFiles:
			return hint.Errorf(fmt.Errorf("more than %d files match the patterns", maxFiles), fewerFilesHint)
		case t.inputs[name] != stampOf(info):
			found[name] = stampOf(info)
		}
		if d.IsDir() {
			t.events.add(t.Dir, name) // watch the directory before it is listed
		}
		return nil
	})
	return found, err
}

// A confinedFS lists only the directories inside a root. The program can replace a directory by a link during a scan, and
// no error may then reveal the names of the files behind that link.
type confinedFS struct {
	fs.FS
	root *os.Root
}

// ReadDir implements [fs.ReadDirFS]. The directory is opened by its path, because [os.Root] would examine every entry.
func (c confinedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	//nolint:forbidigo // with the slash only a directory is opened, and it is listed only if it is the one in root
	dir, err := os.Open(filepath.Join(c.root.Name(), name) + "/")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	opened, err := dir.Stat()
	if err != nil {
		return nil, err
	}
	inside, err := lstatInside(c.root, name)
	if err != nil {
		return nil, err
	}
	if !os.SameFile(opened, inside) {
		return nil, fs.ErrNotExist
	}
	entries, err := dir.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// lstatInside is [os.Root.Lstat], but a name that leads out of root does not exist.
func lstatInside(root *os.Root, name string) (fs.FileInfo, error) {
	info, err := root.Lstat(name)
	if _, isSystem := errors.AsType[syscall.Errno](err); err != nil && !isSystem {
		return nil, fs.ErrNotExist
	}
	return info, err
}

// An entry is a link, a directory or an open regular file that is being copied into a snapshot.
type entry struct {
	capturedFile
	file *os.File // nil for a link or directory
	info fs.FileInfo
}

// maxOpen is how many files are open at once.
const maxOpen = 128

// each opens the named files in batches, and calls visit for each batch. It skips files that no longer
// exist. The program may replace or remove a file while it is open here.
func (t *scanner) each(names []string, visit func([]*entry) error) error {
	root, err := disk.OpenRoot(t.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for some := range slices.Chunk(names, maxOpen) {
		var list []*entry
		for _, name := range some {
			if e, failed := openEntry(root, name); failed == nil {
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

func openEntry(root *os.Root, name string) (e *entry, err error) {
	e = new(entry)
	if e.info, err = root.Lstat(name); err != nil {
		return nil, err
	}
	e.Path, e.Mode, e.complete = name, uint32(e.info.Mode().Perm()), true
	switch {
	case e.info.IsDir():
		e.Mode |= wire.ModeDir
	case !e.info.Mode().IsRegular():
		e.Mode |= wire.ModeLink
		e.Link, err = root.Readlink(name)
		e.Link = portableTarget(filepath.Clean(root.Name()), name, e.Link)
	default:
		if e.file, err = root.OpenFile(name, disk.ReadFlags, 0); err != nil {
			return nil, err
		}
		if e.info, err = e.file.Stat(); err != nil {
			e.file.Close()
			return nil, err
		}
		e.Size, e.Modified = e.info.Size(), e.info.ModTime().UnixNano()
	}
	e.stamp = stampOf(e.info)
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
	rel, err := filepath.Rel(dir, abs)
	if err != nil || !filepath.IsLocal(rel) {
		return target
	}
	return strings.Repeat("../", strings.Count(name, "/")) + filepath.ToSlash(rel)
}

// clockTick is the resolution of the clock that sets file timestamps.
const clockTick = 10 * time.Millisecond

// findWriters marks the files that the program has open for writing as incomplete. If the program is no
// longer running it marks all files, because a program that dies also closes its files.
func (t *scanner) findWriters(ctx context.Context, list []*entry) {
	backoff.Sleep(ctx, clockTick) // wait one clock tick, so that any later write changes the file's timestamps
	pids := t.Processes()
	written := BeingWritten(t.Dir, pids)
	for _, e := range list {
		e.complete = e.file == nil || len(pids) > 0 && !written(e.info)
	}
}

// tailPiece is the size of the last chunks of a growing file. They are small, so that little has to be
// sent again after an append.
const tailPiece = 32 << 10

// read reads the rest of the file, after the chunks that e already lists. It stores each chunk in the
// snapshot v, unless its digest is in the map skip. It returns false if the file has shrunk. It marks e as
// incomplete if the file changed while it was read.
func (e *entry) read(ctx context.Context, v *Version, skip map[wire.Digest]bool, grows bool) (bool, error) {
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
	e.complete = e.complete && now.Size() == e.Size && now.ModTime().UnixNano() == e.Modified
	return now.Size() >= e.Size, nil
}

// seal adds the files to the snapshot v, and completes it with [Version.Seal].
func seal(v *Version, files map[string]capturedFile) error {
	for _, f := range files {
		v.Files = append(v.Files, f.File)
	}
	return v.Seal()
}
