package changes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Baseline records the files of a directory. The zero value records none. Trackers of overlayfs mounts may share
// a baseline. Otherwise it is not safe for concurrent use.
type Baseline struct {
	files  map[string]*File // by path; the top directory has the path ""
	recent int              // number of files that have a digest
}

// A File is the recorded state of an entry of a directory.
type File struct {
	Stamp
	Link string // the target of a symbolic link

	names  []string // the sorted entries of a directory
	digest []byte   // of a regular file's content, while its stamp is recent
}

func (f *File) isDir() bool { return f != nil && f.Mode.IsDir() }

func (f *File) has(name string) bool {
	_, found := slices.BinarySearch(f.names, name)
	return found
}

// Take records the files below root. No process may write to them meanwhile. The argument enter may be nil, and is
// used as [Walker.Enter], but from several goroutines.
func Take(ctx context.Context, root *os.Root, enter func(*Entry) bool) (*Baseline, error) {
	b, err := TakeConstant(ctx, root, enter)
	if err != nil {
		return nil, err
	}
	return b, b.hashRecent(ctx, root, maps.Keys(b.files))
}

// TakeConstant is like [Take] for a directory that will never change, such as the lower layer of overlayfs.
func TakeConstant(ctx context.Context, root *os.Root, enter func(*Entry) bool) (*Baseline, error) {
	top := &File{Stamp: Stamp{Mode: fs.ModeDir}}
	b := &Baseline{files: map[string]*File{"": top}}

	var mu sync.Mutex
	w := Walker{Enter: enter, Visit: func(e *Entry) error {
		f, err := record(e.Dir, e.Base, e.Info)
		f.names = e.names
		if e.depth == 1 {
			top.names = e.parent.names
		}

		mu.Lock()
		defer mu.Unlock()
		b.files[e.Path] = f
		return cmp.Or(err, e.Err)
	}}
	if err := w.walkParallel(ctx, root); err != nil {
		return nil, fmt.Errorf("scan the working directory: %w", err)
	}
	return b, nil
}

func record(dir *os.Root, name string, info fs.FileInfo) (f *File, err error) {
	f = &File{Stamp: StampOf(info)}
	if f.Mode&fs.ModeSymlink != 0 {
		f.Link, err = dir.Readlink(name)
	}
	return f, err
}

// Update records the present state of the given paths below root. It does not change the recorded entries of a
// directory.
func (b *Baseline) Update(ctx context.Context, root *os.Root, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	if b.files == nil {
		b.files = make(map[string]*File)
	}

	for _, name := range paths {
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		f, err := record(root, name, info)
		if err != nil {
			return err
		}
		if old := b.files[name]; old != nil {
			f.names = old.names
			b.forgetDigest(old)
		}
		b.files[name] = f
	}
	return b.hashRecent(ctx, root, slices.Values(paths))
}

// AddWritten records a new entry of the directory dir, which has the given path. The caller has just created it, and so
// passes the content of a regular file. That saves reading it.
func (b *Baseline) AddWritten(dir *os.Root, path string, content []byte) error {
	_, base := split(path)
	info, err := dir.Lstat(base)
	if err != nil {
		return err
	}

	f := &File{Stamp: StampOf(info)}
	if len(content) > 0 {
		digest := blake3.Sum256(content)
		f.digest = digest[:]
		b.recent++
	}
	if b.files == nil {
		b.files = make(map[string]*File)
	}
	b.files[path] = f
	return nil
}

// Lookup returns the recorded state of a path, or nil. The caller must not modify it.
func (b *Baseline) Lookup(path string) *File { return b.files[path] }

// All iterates over the recorded files and their paths, in no specified order.
func (b *Baseline) All() iter.Seq2[string, *File] {
	return func(yield func(string, *File) bool) {
		for name, f := range b.files {
			if name != "" && !yield(name, f) {
				return
			}
		}
	}
}

// Matches reports whether the baseline has an entry, and the entry has not changed. A directory changes only with its mode.
func (b *Baseline) Matches(e *Entry) bool {
	f := b.files[e.Path]
	switch {
	case f == nil || f.Stamp != StampOf(e.Info):
		return false
	case f.Link != "":
		target, _ := e.Dir.Readlink(e.Base)
		return target == f.Link
	case f.digest != nil:
		return slices.Equal(f.digest, digestOf(e.Dir, e.Base, f.Size))
	}
	return true
}

// hashTime is the time per byte for hashing a file twice: when it is recorded, and when it is compared.
const hashTime = 2 * time.Nanosecond

// hashRecent stores the digests of those of the given files whose stamps are recent. It first waits for the next tick
// of the file system's clock, but no longer than hashing them would take.
func (b *Baseline) hashRecent(ctx context.Context, root *os.Root, paths iter.Seq[string]) error {
	recent := slices.DeleteFunc(slices.Collect(paths), func(name string) bool {
		f := b.files[name]
		return !f.Mode.IsRegular() || f.Size == 0
	})

	began := time.Now()
	for pause := tickPolling.First; len(recent) > 0; pause = tickPolling.Next(pause) {
		now := Now(root)
		recent = slices.DeleteFunc(recent, func(name string) bool { return !b.files[name].IsRecent(now) })

		var size int64
		for _, name := range recent {
			size += b.files[name].Size
		}
		if time.Since(began)+pause > time.Duration(size)*hashTime {
			break
		}
		if !backoff.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}

	for _, name := range recent {
		if f := b.files[name]; ctx.Err() == nil {
			f.digest = digestOf(root, name, f.Size)
			b.recent++
		}
	}
	return context.Cause(ctx)
}

func (b *Baseline) forgetDigest(f *File) {
	if f.digest != nil {
		f.digest = nil
		b.recent--
	}
}

// digestOf returns the digest of a regular file that should have the given size. For an unreadable file it is that of the
// bytes that were read.
func digestOf(dir *os.Root, name string, size int64) []byte {
	hash := blake3.New()
	if f, err := (disk.FS{Dir: dir}).OpenRegular(name); err == nil {
		defer f.Close()
		_, _ = io.CopyN(hash, f, size+1) // the limit spares a small file a large buffer
	}
	return hash.Sum(nil)
}

// split returns the directory and the last element of a path. The top directory is "".
func split(name string) (dir, base string) {
	dir, base = path.Split(name)
	return dir[:max(0, len(dir)-1)], base
}
