//go:build !linux

package executor

import "os"

// isDrained always reports false, because it cannot check a pipe for unread data on this system.
func isDrained(*os.File) bool { return false }
