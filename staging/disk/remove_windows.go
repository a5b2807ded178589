package disk

import (
	"os"
	"path/filepath"
)

// Remove removes a file, or a directory and its contents. It is not an error if path does not exist.
// Windows removes a mounted folder or a junction without removing the contents of its target.
func Remove(path string) error { return os.RemoveAll(path) }

// RemoveIn removes name in an open directory as [Remove] does.
func RemoveIn(dir *os.File, name string) error { return Remove(filepath.Join(dir.Name(), name)) }

// RemoveExceptMounts is the same as [Remove] on Windows, where that never unmounts a file system.
func RemoveExceptMounts(path string) error { return Remove(path) }
