package mountns

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Link creates b.Path as a symbolic link to b.Real, and any missing parent directories. It returns an
// error if another user could replace the link. The returned function removes everything that Link
// created.
func Link(b Bind) (remove func(), err error) {
	var made []string
	remove = func() {
		for _, path := range slices.Backward(made) {
			os.Remove(path)
		}
	}

	dir := "/"
	for name := range strings.SplitSeq(filepath.Dir(b.Path), "/") {
		dir = filepath.Join(dir, name)
		if existing(dir) != dir {
			if err = os.Mkdir(dir, 0o700); err != nil {
				break
			}
			made = append(made, dir)
		} else if !trusted(dir, unix.Lstat) || !trusted(dir, unix.Stat) || disk.CheckParent(dir) != nil {
			err = fmt.Errorf("directory %s is not safe, because other users can modify it", dir)
			break
		}
	}

	if err == nil {
		err = os.Symlink(b.Real, b.Path)
	}
	if err != nil {
		remove()
		return nil, err
	}
	made = append(made, b.Path)
	return remove, nil
}

func trusted(path string, stat func(string, *unix.Stat_t) error) bool {
	var s unix.Stat_t
	if stat(path, &s) != nil || (s.Uid != 0 && int(s.Uid) != os.Getuid()) {
		return false
	}
	return s.Mode&unix.S_IFMT == unix.S_IFLNK || s.Mode&0o022 == 0 || s.Mode&unix.S_ISVTX != 0
}
