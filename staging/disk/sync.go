package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// WriteFile replaces the file at path with data, atomically and durably: after
// a crash or a power cut the file has either its old or its new content. It
// writes to path+".part" first, so calls for one path must not be concurrent.
// The permissions of the new file are perm less the umask.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = SyncFile(f)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := RetryInUse(func() error { return os.Rename(part, path) }); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	return Sync(filepath.Dir(path))
}

// Replace replaces the file at path by a private file with data, so that readers never see a part of it.
// Unlike [WriteFile], it does not sync, and calls for one path may be concurrent.
func Replace(path string, data []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".")
	if err != nil {
		return err
	}

	_, err = f.Write(data)
	err = errors.Join(err, f.Close())
	if err == nil {
		err = RetryInUse(func() error { return os.Rename(f.Name(), path) })
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// A flusher has the calls with which one operating system writes data to a disk.
type flusher struct {
	// file writes one file or directory to the drive.
	file func(*os.File) error
	// drive empties the cache of the drive that has the file. It is nil if the function file does that too.
	drive func(*os.File) error
	// fileSystem writes all unwritten data of the file system that has the file. It may be nil.
	fileSystem func(*os.File) error
	// needsWriting means that only a file that is open for writing can be flushed, and thus no directory.
	needsWriting bool
}

// SyncFile is [os.File.Sync], but succeeds on file systems that cannot sync.
func SyncFile(f *os.File) error { return ignoreUnsupported(f.Sync()) }

// Flush is like [SyncFile] for one file of a batch. On macOS the data may stay in the drive's cache until the call
// of [SyncTrees] that ends the batch.
func Flush(f *os.File) error { return ignoreUnsupported(systemFlusher().file(f)) }

func ignoreUnsupported(err error) error {
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// Sync writes one file, or the list of names in one directory, to the disk.
func Sync(path string) error { return systemFlusher().apply((*os.File).Sync, Paths{}, path) }

// apply opens a file or directory in the way that the system requires, and calls flush with it.
func (fl flusher) apply(flush func(*os.File) error, dir Dir, name string) error {
	flags := ReadFlags
	if fl.needsWriting {
		info, err := dir.Stat(name)
		if err != nil || info.IsDir() {
			return err
		}
		if mode := info.Mode().Perm(); mode&0o200 == 0 && dir.Chmod(name, mode|0o200) == nil {
			defer dir.Chmod(name, mode) //nolint:errcheck // the same call has just succeeded
		}
		flags = os.O_WRONLY
	}

	return RetryInUse(func() error {
		f, err := dir.OpenFile(name, flags, 0)
		if err != nil {
			return err
		}
		return errors.Join(ignoreUnsupported(flush(f)), f.Close())
	})
}

// syncLimit is the largest number of files and directories that [SyncTrees] syncs one by one. Above it,
// SyncTrees syncs the whole file system if it can. Syncing files costs one disk flush each. Syncing the
// file system costs one flush, but also waits for the unwritten data of all other programs.
const syncLimit = 32

// SyncTrees writes the files and directories at and below each path to the
// disk, together with the directories that contain the paths. It ignores paths
// that do not exist and does not follow symbolic links. Callers should collect
// many paths for one call, because each call waits for the disk.
func SyncTrees(paths ...string) error { return systemFlusher().syncTrees(paths) }

func (fl flusher) syncTrees(paths []string) error {
	parents := make(map[string]bool)
	for _, path := range paths {
		parents[filepath.Dir(path)] = true
	}

	if fl.fileSystem != nil && !areFew(paths) {
		return fl.onEachDevice(fl.fileSystem, parents)
	}
	for _, path := range paths {
		err := fl.syncTree(path)
		if fl.needsFileSystem(err) {
			return fl.onEachDevice(fl.fileSystem, parents)
		}
		if err := ignoreUnreadable(err); err != nil {
			return err
		}
	}
	for parent := range parents {
		if err := ignoreUnreadable(fl.apply(fl.file, Paths{}, parent)); err != nil {
			return err
		}
	}

	if fl.drive == nil {
		return nil
	}
	return fl.onEachDevice(fl.drive, parents)
}

// needsFileSystem reports whether err is about a file that may not be opened, but that fl.fileSystem can flush.
func (fl flusher) needsFileSystem(err error) bool {
	return fl.fileSystem != nil && errors.Is(err, fs.ErrPermission)
}

// areFew reports whether the trees can be listed, and have at most [syncLimit] files and directories.
func areFew(paths []string) bool {
	count := 0
	visit := func(_ string, d fs.DirEntry, err error) error {
		if err == nil && (d.IsDir() || d.Type().IsRegular()) {
			count++
		}
		if count > syncLimit {
			return fs.ErrInvalid
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return !slices.ContainsFunc(paths, func(path string) bool { return filepath.WalkDir(path, visit) != nil })
}

// syncTree flushes the files and directories at and below path.
func (fl flusher) syncTree(path string) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil: // the error is returned below
	case info.IsDir():
		err = fl.syncDir(OpenRoot(path))
	case info.Mode().IsRegular():
		err = fl.apply(fl.file, Paths{}, path)
	}
	return err
}

// syncDir flushes a directory that was just opened, with everything below it, and closes it. It uses no paths,
// because a result can have a longer one than this system accepts.
func (fl flusher) syncDir(dir *os.Root, err error) error {
	if err != nil {
		return err
	}
	defer dir.Close()

	entries, err := fs.ReadDir(FS{dir}, ".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		var err error
		if e.IsDir() {
			err = fl.syncDir(OpenDir(dir, e.Name()))
		} else if e.Type().IsRegular() {
			err = fl.apply(fl.file, dir, e.Name())
		}
		if fl.needsFileSystem(err) || ignoreUnreadable(err) != nil {
			return err
		}
	}
	return fl.apply(fl.file, dir, ".")
}

// onEachDevice calls flush with one of the directories on each file system.
func (fl flusher) onEachDevice(flush func(*os.File) error, dirs map[string]bool) error {
	done := make(map[uint64]bool)
	for dir := range dirs {
		info, err := os.Stat(dir)
		if err == nil && !done[DeviceOf(info)] {
			err = fl.apply(flush, Paths{}, dir)
			done[DeviceOf(info)] = err == nil
		}
		if err := ignoreUnreadable(err); err != nil {
			return err
		}
	}
	return nil
}

// ignoreUnreadable returns nil if err means that a file is gone or may not be opened, for example because
// another program has it open.
func ignoreUnreadable(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || IsInUse(err) {
		return nil
	}
	return err
}
