package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Collected is the result of [Collect].
type Collected struct {
	// Set contains the collected files, and is empty if there are none. It reads them through the root
	// passed to Collect, which must stay open while the file set is served.
	Set *Set
	// Skipped lists up to 10,000 entries that cannot be transferred, in name order.
	// SkippedCount counts all such entries. Lost counts those whose content the launcher will lack: see
	// [wire.Absence.Lost].
	Skipped      []Skipped
	SkippedCount int
	Lost         int
}

// Skipped is an entry in a worker's directory that cannot be transferred.
type Skipped struct {
	Name   string       // path in the directory; arbitrary bytes, so sanitize before display
	Reason wire.Absence // [wire.Absence.Lost] reports whether content is lost
	Detail string       // the link's target or the text of the system error; may contain arbitrary bytes
}

// maxSkipped bounds the list of entries that cannot be transferred.
const maxSkipped = 10_000

// Collect makes a set of the files in a directory of results.
//
// If the mode of one of the user's files or directories prevents reading, Collect changes the mode on disk
// and records the original mode in the file set. Hard links are preserved. So are relative symbolic links
// that point inside the directory.
//
// Entries that cannot be transferred are listed in the result and are not an error. These are links that
// point outside, sockets, devices, named pipes, mounted file systems, and unreadable files. Collect never
// enters a mounted file system.
//
// The program must have ended. A file that is still being written is read up to [changeTries] times, and
// then listed as skipped.
func Collect(ctx context.Context, root *os.Root) (*Collected, error) {
	c := &collector{root: root, dirCache: new(disk.DirCache)}
	defer func() {
		c.dirCache.Close()
		c.dirCache = nil
	}()

	c.maker = newMaker(ctx, c, root)
	c.maker.onReadError = c.handleReadError
	if err := c.walk(ctx); err != nil {
		return nil, fmt.Errorf("collect outputs: %w", err)
	}

	set, err := c.maker.finish()
	if err != nil {
		return nil, fmt.Errorf("collect outputs: %w", err)
	}

	return &Collected{
		Set:          set,
		Skipped:      c.skipped.list,
		SkippedCount: c.skipped.count,
		Lost:         c.skipped.lost,
	}, nil
}

// A collector lists the result files in a directory without moving them. It also implements [origin], to
// open those files when they are sent.
type collector struct {
	root     *os.Root
	dirCache *disk.DirCache // recently used directories, kept open while the file set is built; nil afterwards
	device   uint64         // device number of the file system that contains the working directory
	maker    *maker
	dirs     []parentDir // the directories that contain the current entry
	skipped  skippedList
	inodes   inodeNumbers
}

// A parentDir is a directory that contains the current entry of a walk.
type parentDir struct {
	entry
	sent bool
}

// A skippedList stores the first [maxSkipped] files that cannot be transferred, and counts all such files.
type skippedList struct {
	list  []Skipped
	count int
	lost  int
}

func (l *skippedList) add(name string, why wire.Absence, detail string) {
	l.count++
	if why.Lost() {
		l.lost++
	}
	if len(l.list) < maxSkipped {
		l.list = append(l.list, Skipped{name, why, detail})
	}
}

func (c *collector) open(_ uint32, path string) (*os.File, error) {
	if c.dirCache == nil {
		return c.root.OpenFile(path, disk.ReadFlags, 0)
	}
	dir, err := c.dirCache.Open(c.root, parent(path))
	if err != nil {
		return nil, err
	}
	defer dir.Release()
	return dir.OpenFile(path[strings.LastIndexByte(path, '/')+1:], disk.ReadFlags, 0)
}

func (c *collector) name(_ uint32, path string) string { return "output " + path }

func (c *collector) walk(ctx context.Context) error {
	top, err := c.root.Stat(".")
	if err != nil {
		return err
	}
	c.device = disk.DeviceOf(top)

	w := changes.Walker{Visit: c.visit, Enter: func(f *changes.Entry) bool {
		makeReadable(f, 0o500)
		return disk.DeviceOf(f.Info) == c.device
	}}
	return w.Walk(ctx, c.root)
}

func (c *collector) visit(f *changes.Entry) error {
	for n := len(c.dirs); n > 0 && !isBelow(f.Path, c.dirs[n-1].file.Path); n-- {
		c.dirs = c.dirs[:n-1]
	}

	e := entry{file: wire.File{Path: f.Path, Mode: uint32(f.Info.Mode().Perm())}, mtime: nanos(f.Info.ModTime())}
	isDir := f.Info.IsDir() && f.Err == nil && disk.DeviceOf(f.Info) == c.device
	if isDir {
		e.file.Mode |= wire.ModeDir
		c.dirs = append(c.dirs, parentDir{entry: e})
	}

	switch {
	case len(f.Path) > wire.MaxPath:
		c.skipped.add(f.Path, wire.AbsentName, "")
		return fs.SkipDir
	case f.Err != nil:
		return c.absent(f, wire.AbsentRefused, errorText(f.Err))
	case isDir:
		return c.addParentDirs()
	case f.Info.IsDir():
		return c.absent(f, wire.AbsentMount, "")
	case f.Info.Mode()&fs.ModeSymlink != 0:
		target, err := f.Dir.Readlink(f.Base)
		if err != nil {
			return c.absent(f, wire.AbsentRefused, errorText(err))
		}
		to := filepath.ToSlash(target)
		if filepath.IsAbs(target) || !tree.IsInnerLink(f.Path, to) {
			c.skipped.add(f.Path, wire.AbsentLink, target)
		}
		e.file.Mode = wire.ModeLink | 0o777
		e.file.Link = to
		e.mtime = 0
	case f.Info.Mode().IsRegular():
		e.file.Size = f.Info.Size()
		e.file.Inode = c.inodes.number(f.Info)
		makeReadable(f, 0o400)
	default:
		return c.absent(f, absenceOf(f.Info.Mode()), "")
	}

	if err := c.addParentDirs(); err != nil {
		return err
	}
	return c.maker.add(e)
}

// absent records that an entry cannot be transferred. It adds the entry to the list of skipped files, and
// a placeholder with the reason to the file set.
func (c *collector) absent(f *changes.Entry, why wire.Absence, detail string) error {
	c.skipped.add(f.Path, why, detail)
	if err := c.addParentDirs(); err != nil {
		return err
	}
	if err := c.maker.add(entry{file: wire.File{Path: f.Path, Absent: why, Link: detail}}); err != nil {
		return err
	}
	return fs.SkipDir
}

// addParentDirs adds the directories above the current entry to the file set, unless they are in it already.
func (c *collector) addParentDirs() error {
	for i := range c.dirs {
		if d := &c.dirs[i]; !d.sent {
			d.sent = true
			if err := c.maker.add(d.entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// handleReadError handles an error in reading a file, and reports whether to read it again. A file that
// remains unreadable is replaced by a placeholder that gives the reason.
func (c *collector) handleReadError(e *entry, tries int) (again bool, err error) {
	name := e.file.Path
	fi, err := c.root.Lstat(name)
	isRegular := err == nil && fi.Mode().IsRegular()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		*e = entry{} // the file no longer exists, so leave it out of the results
		return false, nil
	case isRegular && errors.Is(e.err, ErrChanged) && tries < changeTries:
		e.file.Size = fi.Size()
		e.mtime = nanos(fi.ModTime())
		return true, nil
	}

	why := wire.AbsentRefused
	detail := errorText(e.err)
	if errors.Is(e.err, ErrChanged) {
		why = wire.AbsentChanged
		detail = ""
	}
	c.skipped.add(name, why, detail)
	*e = entry{file: wire.File{Path: name, Absent: why, Link: detail}}
	return false, nil
}

// makeReadable gives the owner of a file the permission bits needed to read it.
func makeReadable(f *changes.Entry, need fs.FileMode) {
	if mode := f.Info.Mode().Perm(); mode&need != need {
		disk.Chmod(f.Dir, f.Base, mode|need) //nolint:errcheck // opening the file reports a lack of permission
	}
}

// absenceOf returns the reason why a socket, named pipe or device cannot be transferred.
func absenceOf(m fs.FileMode) wire.Absence {
	switch {
	case m&fs.ModeSocket != 0:
		return wire.AbsentSocket
	case m&fs.ModeNamedPipe != 0:
		return wire.AbsentPipe
	}
	return wire.AbsentDevice
}

// KindOf returns the name of a file type other than a regular file, such as "directory".
func KindOf(m fs.FileMode) string {
	switch {
	case m.IsDir():
		return "directory"
	case m&fs.ModeSymlink != 0:
		return "link"
	}
	return absenceOf(m).String()
}

// errorText returns the text of a system error, cut to 1000 bytes. It omits the path, which the reader
// already knows.
func errorText(err error) string {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	return strings.ReplaceAll(err.Error()[:min(len(err.Error()), 1000)], "\x00", "")
}
