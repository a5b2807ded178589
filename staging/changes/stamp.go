package changes

import (
	"cmp"
	"io/fs"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Stamp holds the metadata that is compared to detect a change to a file. The stamp of a directory has only
// its mode, because its entries are compared individually.
type Stamp struct {
	Mode     fs.FileMode
	Size     int64
	Modified int64  // modification time, in nanoseconds since 1970
	Changed  int64  // change time, which a program cannot set; equal to Modified on Windows
	Inode    uint64 // 0 on Windows
	Links    uint64 // number of hard links
}

// StampOf returns the stamp of a file.
func StampOf(info fs.FileInfo) Stamp {
	if info.IsDir() {
		return Stamp{Mode: info.Mode()}
	}
	return fullStamp(info)
}

func fullStamp(info fs.FileInfo) Stamp {
	s := Stamp{Mode: info.Mode(), Size: info.Size(), Modified: info.ModTime().UnixNano()}
	s.Inode, s.Changed = disk.ChangeStamp(info)
	s.Changed = cmp.Or(s.Changed, s.Modified)
	_, s.Links = disk.HardLinks(info)
	return s
}

// IsRecent reports whether the file can be written after the time now without getting another stamp. The
// time must come from [Now].
func (s Stamp) IsRecent(now int64) bool { return !s.Mode.IsDir() && s.Changed >= now }

// Now returns the change time that the file system of dir would give a file that is written now. That clock may
// be a file server's, and may count whole seconds. Now reads it by setting the access time of dir. After an
// error it returns an earlier time, so that more stamps count as recent.
func Now(dir *os.Root) int64 {
	now, _ := touch(dir)
	return now
}

// touch sets the access time of dir, and returns its change time.
func touch(dir *os.Root) (int64, error) {
	now := time.Now()
	modified := time.Time{}
	if !disk.HasChangeTime {
		modified = now
	}
	touchErr := dir.Chtimes(".", now, modified)

	info, err := dir.Stat(".")
	if err != nil {
		return 0, err
	}
	return fullStamp(info).Changed, touchErr
}
