//go:build !unix

package sessiondir

import (
	"os"
	"os/exec"
)

// OpenNoFollow is the flag by which a file is not opened through a link.
const OpenNoFollow = 0

// lockFile does nothing where files cannot be locked portably: agents there
// have a session directory of their own.
func lockFile(*os.File, bool) error { return nil }

func isLocked(error) bool { return false }

func apart(*exec.Cmd) {}
