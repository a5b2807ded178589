package held

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The size of a [Reserve]. It has several files, because a disk can also run out of inodes.
const (
	reserveFiles    = 16
	reserveFileSize = 32 << 10
)

// A Reserve is disk space that a pilot sets aside, so that it can write a record after its programs have filled the disk.
// It is safe for concurrent use.
type Reserve struct {
	Dir string // is created by Fill, and removed by the caller

	mu    sync.Mutex
	files int
}

// Fill sets aside as much of the missing space as the disk has.
func (r *Reserve) Fill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.files == reserveFiles {
		return
	}

	data := make([]byte, reserveFileSize)
	rand.Read(data) // zeros take no space on a file system that compresses
	_ = os.Mkdir(r.Dir, 0o700)
	for r.files < reserveFiles {
		if err := os.WriteFile(r.file(r.files), data, 0o600); err != nil {
			os.Remove(r.file(r.files))
			return
		}
		r.files++
	}
}

// Spend calls write. For as long as that fails for lack of space, it frees a part of the reserve and calls write again.
func (r *Reserve) Spend(write func() error) error {
	for {
		err := write()
		if !errors.Is(disk.Error(err), disk.ErrFull) || !r.freeFile() {
			return err
		}
	}
}

// freeFile removes one file, and reports whether there was one.
func (r *Reserve) freeFile() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.files == 0 {
		return false
	}

	r.files--
	os.Remove(r.file(r.files))
	return true
}

func (r *Reserve) file(i int) string { return filepath.Join(r.Dir, strconv.Itoa(i)) }
