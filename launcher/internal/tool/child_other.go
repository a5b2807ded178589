//go:build !linux

package tool

import (
	"os/exec"

	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
)

// runChild runs cmd. On Windows, cmd and its children end with this process. On macOS, they continue until they have
// finished.
func runChild(cmd *exec.Cmd, _ bool) error { return jobobject.Run(cmd) }
