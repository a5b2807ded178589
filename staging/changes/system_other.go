//go:build !linux

package changes

import (
	"io/fs"
	"os"
)

func readDir(d *os.File) ([]fs.DirEntry, error) { return d.ReadDir(-1) }

// Only Linux has overlayfs and inotify.

func isWhiteout(fs.FileInfo) bool { return false }
func isOpaque(*os.Root) bool      { return false }

type inotify struct{}

func openInotify() (*inotify, int) { return nil, 0 }

func (*inotify) close()                         {}
func (*inotify) add(string, bool) (int32, bool) { return 0, false }
func (*inotify) remove(int32)                   {}
func (*inotify) read(func(int32, string)) bool  { return false }

// MissesMappedWrites returns false on this system.
func MissesMappedWrites(string) bool { return false }

// IsLocal reports whether dir is known to be on a file system that only this host can write to. That is known only on Linux.
func IsLocal(string) bool { return false }
