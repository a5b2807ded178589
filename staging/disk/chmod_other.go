//go:build !linux

package disk

import "io/fs"

// Chmod calls dir.Chmod, which needs a workaround only on Linux.
func Chmod(dir Dir, name string, mode fs.FileMode) error { return dir.Chmod(name, mode) }
