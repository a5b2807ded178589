//go:build !unix

package sessiondir

import "os/exec"

// OpenNoFollow is the flag by which a file is not opened through a link.
const OpenNoFollow = 0

func apart(*exec.Cmd) {}
