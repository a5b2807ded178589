package staging

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Baseline records the contents of a working directory before its program starts.
type Baseline struct {
	// Alias is another path under which the program sees the working directory. It is usually empty.
	Alias string
	// Umask is the program's umask. New files with permissions that it would remove are listed in the file
	// [ChangesName].
	Umask disk.Umask

	files map[string]stamp
	links map[string]string // target of each symbolic link in the working directory, by path
	// dirModes holds the permission bits of each subdirectory of the working directory, by path.
	dirModes map[string]fs.FileMode
	// inherited is [fs.ModeSetgid] if the working directory passes that bit on to new directories.
	inherited fs.FileMode
	// originalModes holds the original modes of the files that [Collect] had to make readable.
	originalModes map[string]fs.FileMode
}

// A stamp holds the metadata that is compared to detect a change to a file.
type stamp struct {
	mode      fs.FileMode
	size      int64
	mtime     int64
	inode     uint64
	ctime     int64
	linkCount uint64 // number of hard links; ctime may miss a link made within one clock tick
}

func stampOf(fi fs.FileInfo) stamp {
	if fi.IsDir() {
		return stamp{mode: fs.ModeDir} // record only the type of a directory, because its entries are compared individually
	}
	s := stamp{mode: fi.Mode(), size: fi.Size(), mtime: nanos(fi.ModTime())}
	s.inode, s.ctime = disk.ChangeStamp(fi)
	_, s.linkCount = disk.HardLinks(fi)
	return s
}

// TakeBaseline records the contents of a working directory. Call it after [Materialize] and before the
// program starts. Changes are later detected by type, mode, size and times, and on Linux also by the inode
// number and change time, which a program cannot set freely.
func TakeBaseline(ctx context.Context, root *os.Root) (*Baseline, error) {
	s := &Baseline{files: make(map[string]stamp), links: make(map[string]string), dirModes: make(map[string]fs.FileMode)}
	top, err := root.Stat(".")
	if err != nil {
		return nil, fmt.Errorf("scan the working directory: %w", err)
	}
	s.inherited = top.Mode() & fs.ModeSetgid
	var mu sync.Mutex
	err = walkParallel(ctx, root, func(f *walkEntry) error {
		mu.Lock()
		defer mu.Unlock()
		s.files[f.path] = stampOf(f.info)
		if f.info.IsDir() {
			s.dirModes[f.path] = f.info.Mode().Perm()
		}
		if f.info.Mode()&fs.ModeSymlink != 0 {
			s.links[f.path], f.err = f.dir.Readlink(f.base)
		}
		return f.err
	})
	if err != nil {
		return nil, fmt.Errorf("scan the working directory: %w", err)
	}
	return s, nil
}
