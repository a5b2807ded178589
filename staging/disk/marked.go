package disk

import (
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/staging/stored"
)

// OpenMarked opens a file, and returns its [MarkedVersion].
func OpenMarked(path string, present int) (f *os.File, version int, err error) {
	f, err = os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	if version, err = MarkedVersion(f, present); err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, version, nil
}

// MarkedVersion returns the version in the [stored.Mark] of a file, or 0 if it has none. It returns the error of
// [stored.Check] for a newer version. It does not change the file's offset.
func MarkedVersion(f *os.File, present int) (int, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}

	tail := make([]byte, min(info.Size(), int64(stored.MaxMark)))
	if _, err := f.ReadAt(tail, info.Size()-int64(len(tail))); err != nil {
		return 0, err
	}
	_, version := stored.Unmark(tail)
	if err := stored.Check(version, present); err != nil {
		return 0, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return version, nil
}

// ReadMarked returns the content of a file without its mark. It returns the error of [stored.Check] for a newer version.
func ReadMarked(path string, present int) ([]byte, error) {
	marked, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	data, version := stored.Unmark(marked)
	if err := stored.Check(version, present); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return data, nil
}
