//go:build !unix

package disk

import "io/fs"

// readUmask returns the usual umask of Unix, for workers that run there. This system has none.
func readUmask() fs.FileMode { return 0o022 }

// During calls start.
func (Umask) During(start func()) { start() }
