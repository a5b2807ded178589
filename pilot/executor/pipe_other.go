//go:build !unix

package executor

import "os"

// isDrained always reports false, because no descendant of a worker can outlive it and hold its pipe on Windows.
func isDrained(*os.File) bool { return false }
