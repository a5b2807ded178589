//go:build !unix

package sessiondir

import "io/fs"

// OpenNoFollow is the open flag that refuses symbolic links. This system has none.
const OpenNoFollow = 0

const openNonBlock = 0

// isOwn cannot check owners and permission bits on this system.
func isOwn(fs.FileInfo, fs.FileMode) bool { return true }
