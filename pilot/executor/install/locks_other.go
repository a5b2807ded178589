//go:build !linux || !(amd64 || arm64)

package install

import (
	"errors"
	"os"
)

// LacksLocks returns false, because [NoLocksCommand] needs seccomp.
func LacksLocks(*os.Root) bool { return false }

// NoLocksMain returns [errors.ErrUnsupported].
func NoLocksMain([]string) error { return errors.ErrUnsupported }
