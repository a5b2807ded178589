package packages

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// nearest searches the command's directory, and its parents within the project, for a file with one of the
// names. It returns the path of the first match, or "".
func (o *Options) nearest(names ...string) string { return o.nearestTo(o.Dir, names...) }

// nearestTo is like [Options.nearest], but starts in the directory start.
func (o *Options) nearestTo(start string, names ...string) string {
	for dir := range o.upFrom(start) {
		for _, name := range names {
			if path := filepath.Join(dir, name); isFile(path) {
				return path
			}
		}
	}
	return ""
}

// upFrom yields dir, followed by its parents within the project.
func (o *Options) upFrom(dir string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for yield(dir) && strings.HasPrefix(dir, o.Root+string(filepath.Separator)) {
			dir = filepath.Dir(dir)
		}
	}
}

// inProject returns the slash-separated path of a file relative to the project's root, and reports whether
// the file is inside the project.
func (o *Options) inProject(path string) (string, bool) {
	rel, err := filepath.Rel(o.Root, path)
	return filepath.ToSlash(rel), err == nil && filepath.IsLocal(rel)
}

// isInside reports whether path is dir or is below it.
func isInside(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// isSameFile reports whether two paths name one existing file.
func isSameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// readSmall reads a text file of at most 64 MiB, and returns its content as UTF-8.
func readSmall(path string) ([]byte, error) {
	data, err := readExact(path)
	return format.UTF8(data), err
}

// readExact returns the bytes of a file of at most 64 MiB.
func readExact(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const maxSize = 64 << 20
	data, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err == nil && len(data) > maxSize {
		err = errors.New("the file is larger than 64 MiB")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// readIfExists is like readSmall, but returns nil and no error for a file that does not exist.
func readIfExists(path string) ([]byte, error) {
	data, err := readSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// maxScriptBytes is the size of the largest file that [readScript] reads.
const maxScriptBytes = 1 << 20

// readScript returns the text of a small regular file, and "" for any other file.
func readScript(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptBytes {
		return ""
	}
	text, _ := readSmall(file) // the program reports an unreadable script
	return string(text)
}
