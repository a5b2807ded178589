package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// maxSmallFile is the limit of [ReadSmallFile] in bytes.
const maxSmallFile = 4 << 20

var errNotSmallFile = errors.New("not a regular file of at most 4 MiB")

// ReadSmallFile returns the content of a file that an untrusted process may have written. The file must be regular, and
// have at most 4 MiB. Its name is relative to dir, and must not lead out of dir, even through a symbolic link.
func ReadSmallFile(dir, name string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(name, ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxSmallFile {
		return nil, &fs.PathError{Op: "read", Path: f.Name(), Err: errNotSmallFile}
	}
	return io.ReadAll(io.LimitReader(f, maxSmallFile))
}
