//go:build !unix

package sessiondir

import (
	"io/fs"
	"os/exec"
)

// OpenNoFollow is the flag by which a file is not opened through a link.
const OpenNoFollow = 0

func apart(*exec.Cmd) {}

const openNonBlock = 0

// isOwn cannot check owners and permission bits on this system.
func isOwn(fs.FileInfo, fs.FileMode) bool { return true }
