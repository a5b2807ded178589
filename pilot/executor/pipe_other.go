//go:build !unix

package executor

import "os"

// isDrained is never needed on Windows, where no descendant of a worker can outlive it and hold its pipe.
func isDrained(*os.File) bool { return false }
