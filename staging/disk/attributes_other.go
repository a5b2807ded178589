//go:build !linux

package disk

import (
	"errors"
	"os"
)

// DirAttributes is supported only on Linux.
func DirAttributes(*os.Root, string) (string, error) { return "", errors.ErrUnsupported }
