//go:build !unix

package store

import (
	"errors"
	"os"
)

// tryLock fails: stores share nothing here.
func tryLock(string, bool) (*os.File, error) { return nil, errors.ErrUnsupported }

func unlock(f *os.File) { f.Close() }
