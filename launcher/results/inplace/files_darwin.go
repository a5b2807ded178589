package inplace

import (
	"io/fs"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// changeTime returns when a file was last changed. No program can set this time back.
func changeTime(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctimespec.Unix())
}

// exchange swaps the names of two files, atomically if possible.
func exchange(part, path string) error {
	if unix.RenamexNp(part, path, unix.RENAME_SWAP) == nil {
		return nil
	}
	return exchangeInSteps(part, path)
}
