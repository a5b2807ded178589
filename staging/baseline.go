package staging

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Baseline is what was in a working directory before its program started.
type Baseline struct {
	// Alias is another path under which the program sees the working directory; mostly empty.
	Alias string
	// Umask is that of the program. [ChangesName] lists the new files whose modes exceed it.
	Umask disk.Umask

	files map[string]stamp
	links map[string]string // where those of files that are links lead
	// dirModes holds the permission bits of the directories among files.
	dirModes map[string]fs.FileMode
	// inherited is [fs.ModeSetgid] if the working directory passes that bit on to new directories.
	inherited fs.FileMode
	// opened holds the modes of what [Collect] had to change to read it.
	opened map[string]fs.FileMode
}

// stamp tells whether a file was changed.
type stamp struct {
	mode  fs.FileMode
	size  int64
	mtime int64
	inode uint64
	ctime int64
	names uint64 // hard links; ctime may miss a link that is made within one tick of its clock
}

func stampOf(fi fs.FileInfo) stamp {
	if fi.IsDir() {
		return stamp{mode: fs.ModeDir} // its content is compared by itself
	}
	s := stamp{mode: fi.Mode(), size: fi.Size(), mtime: nanos(fi.ModTime())}
	s.inode, s.ctime = disk.ChangeStamp(fi)
	_, s.names = disk.HardLinks(fi)
	return s
}

// TakeBaseline records what is in a working directory, after [Materialize] and before its
// program starts. A change is later seen by type, mode, size and times; on Linux
// also by what a program cannot set as it likes.
func TakeBaseline(ctx context.Context, root *os.Root) (*Baseline, error) {
	s := &Baseline{files: make(map[string]stamp), links: make(map[string]string), dirModes: make(map[string]fs.FileMode)}
	top, err := root.Stat(".")
	if err != nil {
		return nil, fmt.Errorf("look at the working directory: %w", err)
	}
	s.inherited = top.Mode() & fs.ModeSetgid
	var mu sync.Mutex
	err = walkAtOnce(ctx, root, func(f *found) error {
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
		return nil, fmt.Errorf("look at the working directory: %w", err)
	}
	return s, nil
}
