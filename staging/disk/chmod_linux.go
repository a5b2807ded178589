package disk

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Chmod is like [os.Root.Chmod], but also works in containers whose seccomp profile is older than the system
// call fchmodat2. Such a profile returns EPERM, whereas package os uses another way only after ENOSYS.
func Chmod(dir Dir, name string, mode fs.FileMode) error {
	refusal := dir.Chmod(name, mode)
	if !errors.Is(refusal, unix.EPERM) {
		return refusal
	}

	f, err := dir.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return refusal
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return refusal
	}
	if err := os.Chmod(descriptor(int(f.Fd())), mode); err != nil {
		return refusal
	}
	return nil
}
