//go:build !unix

package executor

import "io"

// isDrained is never needed on Windows, where no descendant of a worker can outlive it and hold its pipe.
func isDrained(io.Reader) bool { return false }
