package sessiondir

import (
	"fmt"
	"io/fs"
	"os"
)

// OpenOwn opens a regular file of the current user for reading. It refuses a symbolic link, and
// a file that has any of the forbidden permission bits. It does not block on a named pipe.
func OpenOwn(path string, forbidden fs.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|OpenNoFollow|openNonBlock, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !(info.Mode().IsRegular() && isOwn(info, forbidden)) {
		err = fmt.Errorf("%s is not a private regular file of the current user (mode %04o)", path, info.Mode().Perm())
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
