//go:build unix

package disk

import (
	"io/fs"
	"sync"
	"syscall"
)

func readUmask() fs.FileMode {
	old := syscall.Umask(0o077)
	syscall.Umask(old)
	return fs.FileMode(old)
}

var umaskLock sync.Mutex

// During calls start with u as the umask of this process, so that a child
// process inherits it. Files that other goroutines create meanwhile get it too.
func (u Umask) During(start func()) {
	if u != 0 && u.bits() != processUmask {
		umaskLock.Lock()
		defer umaskLock.Unlock()
		defer syscall.Umask(syscall.Umask(int(u.bits())))
	}
	start()
}
