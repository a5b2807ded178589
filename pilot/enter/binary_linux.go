package enter

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// helperBinary returns the path in /proc of the file from which the helper must start in its new namespaces.
//
// A job can name /proc/self/exe as its program or interpreter. It would then run the helper's binary, and could change
// that file through /proc (CVE-2019-5736). Landlock refuses this. A sandbox without Landlock uses a copy instead.
func (s Spec) helperBinary() (string, error) {
	if s.Sandbox != wire.SandboxNamespaces {
		return "/proc/self/exe", nil
	}
	file, err := privilegedCopy()
	if err != nil {
		return "", fmt.Errorf("copy the helper's binary into memory: %w", err)
	}
	return fmt.Sprintf("%s/fd/%d", procDir(), file.Fd()), nil
}

// privilegedCopy returns an immutable copy of this binary, which its owner can execute only with CAP_DAC_OVERRIDE. A
// process has that capability in a new user namespace, and the helper drops it before it starts the program.
var privilegedCopy = sync.OnceValues(func() (*os.File, error) {
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	defer self.Close()

	const name, flags = "zorilla-helper", unix.MFD_CLOEXEC | unix.MFD_ALLOW_SEALING
	fd, err := unix.MemfdCreate(name, flags|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.3, every such file can be executable
		fd, err = unix.MemfdCreate(name, flags)
	}
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), name)

	_, err = io.Copy(file, self)
	if err == nil {
		err = file.Chmod(0o001) // the capability applies only if some execute bit is set
	}
	if err == nil {
		_, err = unix.FcntlInt(file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_WRITE|unix.F_SEAL_GROW|unix.F_SEAL_SHRINK)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
})
