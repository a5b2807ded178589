package tree

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Content writes the data of a regular file to out, each chunk at its offset. It skips the holes.
type Content func(out *os.File) error

// Write creates a regular file with its content, mode and time. Content may be nil if the file has
// only holes.
func (w *Writer) Write(e *Entry, content Content) error {
	return w.createFile(e, e.modified, func(out *os.File) error {
		if err := fill(out, e.File, content); err != nil {
			return err
		}
		return w.Policy.tolerate(out.Chmod(w.Policy.FileMode(e.File)))
	})
}

// WriteBytes is like [Writer.Write] for content that is in memory. On Linux it needs half as many
// system calls, which are most of the cost of a small file.
func (w *Writer) WriteBytes(e *Entry, data []byte) error {
	written := false
	err := w.in(e.dir, func(dir *disk.CachedDir) error {
		written = !mayBeChanged(e.base) && dir.WriteSmall(e.base, data, w.Policy.FileMode(e.File), e.modified)
		return nil
	})
	switch {
	case err != nil:
		return err
	case written:
		w.named(e, e.base)
		return nil
	}

	return w.Write(e, func(out *os.File) error {
		_, err := out.Write(data)
		return err
	})
}

// Copy is like [Writer.Write] for the content of another file in the tree, which has the given [Entry.Name].
func (w *Writer) Copy(e *Entry, original string) error {
	in, err := disk.FS{Dir: w.Root}.OpenRegular(original)
	if err != nil {
		return err
	}
	defer in.Close()
	return w.Write(e, func(out *os.File) error { return disk.CopySparse(out, in, e.File.Size) })
}

// Adopt calls the function link to create e as a hard link to a file outside the tree, and then sets its
// mode and time. That function gets the full path and reports whether it made the link. If it did not,
// Adopt returns false and the caller must write the file in another way.
func (w *Writer) Adopt(e *Entry, link func(path string) bool) (adopted bool, err error) {
	err = w.in(e.dir, func(dir *disk.CachedDir) error {
		path := filepath.Join(w.Root.Name(), filepath.FromSlash(join(e.dir, e.base)))
		adopted = checkName(e.base) == nil && link(path)
		if adopted {
			w.named(e, e.base)
		}
		return nil
	})
	if !adopted {
		return false, err
	}
	return true, w.Complete(e)
}

// Link creates e as a hard link to its original in the directory from, and reports whether it did. If not, the
// caller must write the file in another way. See [disk.CachedDir.LinkFrom] for the conditions.
func (w *Writer) Link(e *Entry, from *disk.CachedDir) bool {
	dir, err := w.cache.Open(w.Root, e.dir)
	if err != nil {
		return false
	}
	defer dir.Release()

	_, old := split(e.File.Path)
	linked := !mayBeChanged(e.base) && dir.LinkFrom(from, old, e.base, e.File.Size, w.Policy.FileMode(e.File), e.modified)
	if linked {
		w.named(e, e.base)
	}
	return linked
}

// Allocate creates a regular file as one hole of its final size. The caller then passes its chunks
// to [Writer.WriteAt], in any order, and calls [Writer.Complete].
func (w *Writer) Allocate(e *Entry) error {
	return w.createFile(e, 0, func(out *os.File) error { return out.Truncate(e.File.Size) })
}

// WriteAt writes a chunk to a file that [Writer.Allocate] created. Long runs of zeros remain holes.
func (w *Writer) WriteAt(e *Entry, data []byte, off int64) error {
	parent, base := split(e.Name)
	return w.in(parent, func(dir *disk.CachedDir) error {
		return update(dir, base, func(out *os.File) error { return disk.WriteSparse(out, data, off) })
	})
}

// Complete sets the mode and modification time of a file that [Writer.Allocate] created.
func (w *Writer) Complete(e *Entry) error {
	parent, base := split(e.Name)
	return w.in(parent, func(dir *disk.CachedDir) error {
		if err := w.Policy.tolerate(disk.Chmod(dir, base, w.Policy.FileMode(e.File))); err != nil {
			return err
		}
		return w.setTime(dir, base, e.modified)
	})
}

// Append extends the existing file name, which holds the beginning of f, and sets its time. Content
// writes the rest. The file stays the same file, so that readers such as tail -f can follow it.
func (w *Writer) Append(name string, f *wire.File, modified int64, content Content) error {
	parent, base := split(name)
	return w.in(parent, func(dir *disk.CachedDir) error {
		info, err := dir.Lstat(base)
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() {
			return &fs.PathError{Op: "append", Path: name, Err: fs.ErrInvalid}
		}

		err = update(dir, base, func(out *os.File) error { return fill(out, f, content) })
		if err != nil {
			return err
		}
		return w.setTime(dir, base, modified)
	})
}

// Move renames a complete file to a path that does not exist, and creates the parent directories. It returns the
// new name, whose elements are chosen as under the rule [Rename]. If a file with exactly that name exists, the
// error matches [fs.ErrExist].
func (w *Writer) Move(from, to string) (name string, err error) {
	parents, base := split(to)
	for elem := range strings.FieldsFuncSeq(parents, func(r rune) bool { return r == '/' }) {
		err := w.in(name, func(dir *disk.CachedDir) error {
			elem, err := claimFreeName(dir.Root, elem, func(elem string) error {
				if err := w.Policy.Umask.Mkdir(dir, elem, 0o777); !errors.Is(err, fs.ErrExist) {
					return err
				}
				return nil
			})
			name = join(name, elem)
			return err
		})
		if err != nil {
			return "", err
		}
	}

	exists := false
	err = w.in(name, func(dir *disk.CachedDir) error {
		base, err = claimFreeName(dir.Root, base, func(base string) error {
			if _, err := dir.Lstat(base); err != nil {
				return w.Root.Rename(from, join(name, base))
			}
			exists = isListed(dir.Root, base)
			if exists {
				return nil
			}
			return fs.ErrExist
		})
		return err
	})
	if exists {
		err = &fs.PathError{Op: "rename", Path: to, Err: fs.ErrExist}
	}
	return join(name, base), err
}

// createFile creates a regular file with mode 0600 under the name that the policy chooses, calls
// write and sets the time. After an error it removes the file.
func (w *Writer) createFile(e *Entry, modified int64, write func(out *os.File) error) error {
	return w.in(e.dir, func(dir *disk.CachedDir) error {
		var out *os.File
		base, err := w.Policy.Conflict.claim(dir.Root, e.base, func(base string) (err error) {
			out, err = dir.OpenFile(base, disk.CreateFlags, 0o600)
			return err
		})
		if err != nil {
			return err
		}

		err = writeAndClose(out, write)
		if err == nil {
			err = w.setTime(dir, base, modified)
		}
		if err != nil {
			dir.Remove(base) // best effort
			return err
		}
		w.named(e, base)
		return nil
	})
}

// update opens an existing file for writing, calls write with it, and closes it.
func update(dir *disk.CachedDir, base string, write func(out *os.File) error) error {
	out, err := dir.OpenFile(base, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return writeAndClose(out, write)
}

// writeAndClose calls write and closes out. It also returns the error of Close, which is where NFS reports
// a full quota.
func writeAndClose(out *os.File, write func(out *os.File) error) error {
	err := write(out)
	return cmp.Or(err, out.Close())
}

// fill writes the content of f, and extends the file if f ends with a hole.
func fill(out *os.File, f *wire.File, content Content) error {
	if content != nil {
		if err := content(out); err != nil {
			return err
		}
	}
	if n := len(f.Chunks); n > 0 && f.Chunks[n-1].IsHole() {
		return out.Truncate(f.Size)
	}
	return nil
}

// setTime sets a modification time, unless it is 0. The access time becomes the current time, because
// the cleaners of scratch directories remove files whose access time is old. It is set explicitly, because some FUSE
// file systems ignore a request that changes only one of the two times.
func (w *Writer) setTime(dir *disk.CachedDir, base string, modified int64) error {
	if modified == 0 {
		return nil
	}
	return w.Policy.tolerate(dir.Chtimes(base, time.Now(), time.Unix(0, modified)))
}
