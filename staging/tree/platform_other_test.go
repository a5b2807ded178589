//go:build !unix

package tree

import "syscall"

// badName is the error of a file system that rejects a name.
const badName = syscall.Errno(123)
