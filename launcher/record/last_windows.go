package record

import (
	"os"
	"path/filepath"

	"github.com/Microsoft/go-winio"
	"golang.org/x/sys/windows"
)

// makeJunction creates a link to a directory that, unlike a symbolic link, needs no privilege. Only NTFS and ReFS
// have junctions, and their targets are absolute.
func makeJunction(target, name string) error {
	if err := os.Mkdir(name, 0o777); err != nil {
		return err
	}
	dir, err := os.OpenFile(name, os.O_WRONLY|windows.O_FILE_FLAG_BACKUP_SEMANTICS|windows.O_FILE_FLAG_OPEN_REPARSE_POINT, 0)
	if err != nil {
		return err
	}
	defer dir.Close()

	point := winio.EncodeReparsePoint(&winio.ReparsePoint{Target: filepath.Join(filepath.Dir(name), target), IsMountPoint: true})
	var returned uint32
	err = windows.DeviceIoControl(windows.Handle(dir.Fd()), windows.FSCTL_SET_REPARSE_POINT, &point[0], uint32(len(point)), nil, 0, &returned, nil)
	if err == nil {
		_, err = os.Stat(name) // on a share, a junction is created but leads nowhere
	}
	return err
}
