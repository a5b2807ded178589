package disk

import (
	"os"
	"path/filepath"
)

// Remove removes a file, or a directory with all that is in it. Nothing is there
// is no error. Windows removes a mounted folder or a junction without what it shows.
func Remove(path string) error { return os.RemoveAll(path) }

// RemoveIn removes name in an open directory as [Remove] does.
func RemoveIn(dir *os.File, name string) error { return Remove(filepath.Join(dir.Name(), name)) }
