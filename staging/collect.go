package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// Collected is the result of [Collect].
type Collected struct {
	// Set contains the collected files, and is empty if nothing matched. It reads them through the root
	// passed to Collect, which must stay open while the file set is served.
	Set *Set
	// Unmatched are the output globs that matched no new or changed file.
	Unmatched []string
	// Environments are the directories that were left out because they hold installed packages.
	Environments []string
	// Skipped lists up to 10,000 entries that matched but cannot be transferred, in name order.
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

// Collect makes a set of the files in a working directory that are new or changed since before. If there
// are globs, it takes only the files that match at least one. If before is nil, all files count as new.
// Otherwise environments that the program created are left out, unless a glob names them.
//
// If the mode of one of the user's files or directories prevents reading, Collect changes the mode on disk
// and records the original mode in the file set. Hard links are preserved. So are symbolic links that point
// inside the directory, and absolute ones are made relative.
//
// Entries that cannot be transferred are listed in the result and are not an error. These are links that
// point outside, sockets, devices, named pipes, mounted file systems, and unreadable files. Collect never
// enters a mounted file system.
//
// The program must have ended. A file that is still being written is read up to [changeTries] times, and
// then listed as skipped.
func Collect(ctx context.Context, root *os.Root, globs []string, before *Baseline) (*Collected, error) {
	list, err := glob.ParseList(globs)
	if err != nil {
		return nil, err
	}
	c := &collector{
		root:     root,
		dirCache: new(disk.DirCache),
		before:   cmp.Or(before, new(Baseline)),
		envs:     newEnvironments(list),
		keepEnvs: before == nil,
		outputs:  newOutputGlobs(list),
	}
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
		Unmatched:    c.outputs.unmatched(),
		Environments: c.envs.leftOut,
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
	names    []string       // the absolute paths under which the working directory can be reached
	before   *Baseline
	outputs  *outputGlobs
	envs     *environments
	keepEnvs bool   // collect environments too
	device   uint64 // device number of the file system that contains the working directory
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

// openTop makes sure that a working directory can be listed, and returns its file info.
func openTop(root *os.Root) (fs.FileInfo, error) {
	top, err := root.Stat(".")
	if err == nil && top.Mode().Perm()&0o500 == 0o500 {
		return top, nil
	}
	if cerr := unlockTop(root); cerr != nil {
		return nil, errors.Join(err, cerr)
	}
	return root.Stat(".")
}

// unlockTop gives the owner full access to the directory of root. It goes through the parent, because [os.Root]
// cannot change the mode of its own directory without search permission.
func unlockTop(root *os.Root) error {
	dir := filepath.Clean(root.Name())
	above, err := disk.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer above.Close()
	return disk.Chmod(above, filepath.Base(dir), 0o700)
}

func (c *collector) walk(ctx context.Context) error {
	top, err := openTop(c.root)
	if err != nil {
		return err
	}
	c.device = disk.DeviceOf(top)
	c.names = []string{filepath.Clean(c.root.Name())}
	if c.before.Alias != "" {
		c.names = append(c.names, c.before.Alias)
	}
	if real, err := filepath.EvalSymlinks(c.root.Name()); err == nil { //nolint:forbidigo // only compared with the targets of links
		c.names = append(c.names, real)
	}
	w := walker{visit: c.visit, enter: func(f *walkEntry) bool {
		c.makeReadable(f, 0o500)
		return disk.DeviceOf(f.info) == c.device
	}}
	return w.walk(ctx, c.root, "")
}

func (c *collector) visit(f *walkEntry) error {
	for n := len(c.dirs); n > 0 && !isBelow(f.path, c.dirs[n-1].file.Path); n-- {
		c.dirs = c.dirs[:n-1]
	}
	old, known := c.before.files[f.path]
	if !c.keepEnvs && c.envs.leavesOut(f, known && old.mode.IsDir() == f.info.IsDir()) {
		return fs.SkipDir
	}
	mode := c.modeOf(f)
	e := entry{file: wire.File{Path: f.path, Mode: mode}, mtime: nanos(f.info.ModTime())}
	isDir := f.info.IsDir() && f.err == nil && disk.DeviceOf(f.info) == c.device
	if isDir {
		e.file.Mode |= wire.ModeDir
		c.dirs = append(c.dirs, parentDir{entry: e})
	}
	if f.path != ChangesName && !c.outputs.selects(f.path, f.info.IsDir()) {
		return nil
	}
	if known && old == stampOf(f.info) {
		return nil
	}
	switch {
	case len(f.path) > wire.MaxPath:
		c.skipped.add(f.path, wire.AbsentName, "")
		return fs.SkipDir
	case f.err != nil:
		return c.absent(f, wire.AbsentRefused, errorText(f.err))
	case isDir:
		c.outputs.record(f.path, f.info.IsDir())
		return c.addParentDirs()
	case f.info.IsDir():
		return c.absent(f, wire.AbsentMount, "")
	case f.info.Mode()&fs.ModeSymlink != 0:
		target, err := f.dir.Readlink(f.base)
		if err != nil {
			return c.absent(f, wire.AbsentRefused, errorText(err))
		}
		to, inside := c.target(f.path, target)
		if !inside {
			c.skipped.add(f.path, wire.AbsentLink, target)
		}
		e.file.Mode, e.file.Link, e.mtime = wire.ModeLink|0o777, to, 0
	case f.info.Mode().IsRegular():
		e.file.Size, e.file.Inode = f.info.Size(), c.inodes.number(f.info)
		c.makeReadable(f, 0o400)
	default:
		return c.absent(f, absenceOf(f.info.Mode()), "")
	}
	if f.path != ChangesName {
		c.outputs.record(f.path, f.info.IsDir())
	}
	if err := c.addParentDirs(); err != nil {
		return err
	}
	return c.maker.add(e)
}

// absent records that an entry cannot be transferred. It adds the entry to the list of skipped files, and
// a placeholder with the reason to the file set.
func (c *collector) absent(f *walkEntry, why wire.Absence, detail string) error {
	c.skipped.add(f.path, why, detail)
	if err := c.addParentDirs(); err != nil {
		return err
	}
	if err := c.maker.add(entry{file: wire.File{Path: f.path, Absent: why, Link: detail}}); err != nil {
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
	switch {
	case errors.Is(err, fs.ErrNotExist):
		*e = entry{} // the file no longer exists, so leave it out of the results
		return false, nil
	case err == nil && fi.Mode().IsRegular() && errors.Is(e.err, ErrChanged) && tries < changeTries:
		e.file.Size, e.mtime = fi.Size(), nanos(fi.ModTime())
		return true, nil
	}
	why, detail := wire.AbsentRefused, errorText(e.err)
	if errors.Is(e.err, ErrChanged) {
		why, detail = wire.AbsentChanged, ""
	}
	c.skipped.add(name, why, detail)
	*e = entry{file: wire.File{Path: name, Absent: why, Link: detail}}
	return false, nil
}

// makeReadable gives the owner of a file the permission bits needed to read it. A failure is ignored here,
// because opening the file will report it.
func (c *collector) makeReadable(f *walkEntry, need fs.FileMode) {
	mode := f.info.Mode().Perm()
	if mode&need == need || disk.Chmod(f.dir, f.base, mode|need) != nil {
		return
	}
	if c.before.originalModes == nil {
		c.before.originalModes = make(map[string]fs.FileMode)
	}
	c.before.originalModes[f.path] = mode
}

// modeOf returns the mode that the program gave a file.
func (c *collector) modeOf(f *walkEntry) uint32 {
	mode := f.info.Mode().Perm()
	if old, ok := c.before.originalModes[f.path]; ok && (mode == old|0o400 || mode == old|0o500) {
		return uint32(old)
	}
	return uint32(mode)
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
