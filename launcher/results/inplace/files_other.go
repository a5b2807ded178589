//go:build !linux && !darwin

package inplace

import (
	"io/fs"
	"os"
	"time"
)

// changeTime returns when a file was last written.
func changeTime(info fs.FileInfo) time.Time { return info.ModTime() }

// exchange swaps the names of two files. It is not atomic.
func exchange(part, path string) error {
	// This fails if another program has the file open. A second name of such a file could not be removed.
	if err := os.Rename(path, path); err != nil {
		return err
	}
	return exchangeInSteps(part, path)
}
