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

var errNotRegular = errors.New("not a regular file")

// OpenRegular opens a regular file for reading, at a path that an untrusted process may have chosen. It follows
// symbolic links. Unlike [os.Open], it never waits for the writer of a named pipe, and returns no endless device.
func OpenRegular(path string) (*os.File, error) {
	refusal := &fs.PathError{Op: "open", Path: path, Err: errNotRegular}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // opening a device can have effects
		return nil, refusal
	}
	f, err := os.OpenFile(path, ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() { // the file may have been replaced
		f.Close()
		return nil, refusal
	}
	return f, nil
}
