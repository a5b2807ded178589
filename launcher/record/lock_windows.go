package record

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/windows"
)

// lockDir locks an output directory against other runs on this machine until unlock is called, which may be done
// repeatedly.
//
// Windows cannot lock a directory. The lock is therefore an event that is named after the path. An event exists until
// its last handle is closed.
func lockDir(path string) (unlock func(), err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if real, err := filepath.EvalSymlinks(path); err == nil { // some network drives cannot resolve a path
		path = real
	}

	name := fmt.Sprintf(`Global\zorilla-out-%x`, sha256.Sum256([]byte(strings.ToLower(path))))
	event, err := windows.CreateEvent(nil, 0, 0, windows.StringToUTF16Ptr(name))
	unlock = sync.OnceFunc(func() { windows.CloseHandle(event) }) //nolint:errcheck // the handle may be 0
	if errors.Is(err, windows.ERROR_ALREADY_EXISTS) || errors.Is(err, windows.ERROR_ACCESS_DENIED) {
		unlock()
		return nil, ErrOutInUse
	}
	return unlock, err
}
