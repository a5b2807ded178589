package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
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
		err = syncFile(f)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := os.Rename(part, path); err != nil {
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
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// Sync writes one file, or the list of names in one directory, to the disk.
func Sync(path string) error {
	flags := ReadFlags
	if runtime.GOOS == "windows" {
		// Windows flushes only files that are open for writing, and no directories.
		if info, err := os.Stat(path); err != nil || info.IsDir() || info.Mode()&0o200 == 0 {
			return err
		}
		flags = os.O_WRONLY
	}
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return err
	}
	return errors.Join(syncFile(f), f.Close())
}

// syncFile is [os.File.Sync], but succeeds on file systems that cannot sync.
func syncFile(f *os.File) error {
	err := f.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// syncLimit is the largest number of files and directories that [SyncTrees] syncs one by one. Above it,
// SyncTrees syncs the whole file system if it can. Syncing files costs one disk flush each. Syncing the
// file system costs one flush, but also waits for the unwritten data of all other programs.
const syncLimit = 32

// SyncTrees writes the files and directories at and below each path to the
// disk, together with the directories that contain the paths. It ignores paths
// that do not exist and does not follow symbolic links. Callers should collect
// many paths for one call, because each call waits for the disk.
func SyncTrees(paths ...string) error {
	var names []string
	parents := map[string]bool{}
	bulk := false // whether to sync whole file systems

	for _, path := range paths {
		parents[filepath.Dir(path)] = true
		if bulk {
			continue
		}
		err := filepath.WalkDir(path, func(name string, d fs.DirEntry, err error) error {
			if err == nil && (d.IsDir() || d.Type().IsRegular()) {
				names = append(names, name)
			}
			if hasSyncFS && (len(names) > syncLimit || errors.Is(err, fs.ErrPermission)) {
				bulk = true
				return fs.SkipAll
			}
			return ignoreUnreadable(err)
		})
		if err != nil {
			return err
		}
	}

	for _, name := range names {
		if bulk {
			break
		}
		err := Sync(name)
		bulk = hasSyncFS && errors.Is(err, fs.ErrPermission)
		if err := ignoreUnreadable(err); err != nil {
			return err
		}
	}

	synced := map[uint64]bool{} // file systems, by device
	for parent := range parents {
		info, err := os.Stat(parent)
		switch {
		case err != nil:
		case !bulk:
			err = Sync(parent)
		case !synced[DeviceOf(info)]:
			synced[DeviceOf(info)] = true
			err = syncFS(parent)
		}
		if err := ignoreUnreadable(err); err != nil {
			return err
		}
	}
	return nil
}

// ignoreUnreadable returns nil if err means that a file is gone or may not be opened.
func ignoreUnreadable(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
