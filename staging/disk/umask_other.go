//go:build !unix

package disk

import "io/fs"

// readUmask returns the usual Unix umask, because this system has none. Workers on Unix hosts use it.
func readUmask() fs.FileMode { return 0o022 }

// During only calls start, because this system has no umask.
func (Umask) During(start func()) { start() }
