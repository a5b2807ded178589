//go:build !linux && !darwin

package inplace

import (
	"io/fs"
	"time"
)

// changeTime returns when a file was last written.
func changeTime(info fs.FileInfo) time.Time { return info.ModTime() }

// exchange swaps the names of two files. It is not atomic.
func exchange(part, path string) error { return exchangeInSteps(part, path) }
