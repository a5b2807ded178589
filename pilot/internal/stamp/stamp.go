// Package stamp gives cheap evidence that two hosts see the same file or directory under one path. It compares names,
// sizes and modification times, as rsync does, and reads no content. Anyone can forge those, so it also reports the owners.
// [Resolve] decides which symbolic links may lead to such a file.
package stamp

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// sample is the number of a directory's entries that are examined, from the top. Each may cost a request to a file server.
const sample = 1000

// timeout limits the wait for a file system, which may be a mount whose server is gone.
const timeout = 45 * time.Second

// Of returns the stamp of a readable file or directory. It follows a symbolic link only at name itself. With whole, the
// stamp of a directory covers all its entries.
func Of(ctx context.Context, name string, whole bool) (wire.Stamp, error) {
	limit := sample
	if whole {
		limit = math.MaxInt
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s: the file system did not answer within %v", name, timeout))
	defer cancel()

	type result struct {
		stamp wire.Stamp
		err   error
	}
	done := make(chan result, 1)
	go func() { // not waited for, because a call to a file system cannot be interrupted
		s, err := read(ctx, name, limit)
		done <- result{s, err}
	}()

	select {
	case r := <-done:
		return r.stamp, r.err
	case <-ctx.Done():
		return wire.Stamp{}, context.Cause(ctx)
	}
}

func read(ctx context.Context, name string, limit int) (wire.Stamp, error) {
	// Opening the file shows that it is readable, and makes an NFS client refresh its attributes.
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return wire.Stamp{}, err
	}
	info, err := f.Stat()
	f.Close()
	if err != nil {
		return wire.Stamp{}, err
	}

	var owners ownerList
	owners.add(name, info)
	if link, err := os.Lstat(name); err == nil {
		owners.add(name, link)
	}

	s := wire.Stamp{ModTime: info.ModTime().UnixNano(), IsDir: info.IsDir()}
	sum := sha256.New()
	describe(sum, name, info)
	switch {
	case info.IsDir():
		if complete := describeEntries(ctx, sum, &owners, name, limit); !complete {
			// A copy may differ in the other entries, so only the directory itself must match. No copy keeps this time.
			_, changed := disk.ChangeStamp(info)
			fmt.Fprintln(sum, changed)
		}
	case info.Mode().IsRegular():
		s.Size = info.Size()
	default:
		return wire.Stamp{}, fmt.Errorf("%s is neither a regular file nor a directory", name)
	}
	copy(s.Digest[:], sum.Sum(nil))
	s.Owners = owners.digest()
	return s, ctx.Err()
}

// describeEntries describes at most limit entries below top, level by level, and the names of their siblings. It
// reports whether it has described all entries.
func describeEntries(ctx context.Context, w io.Writer, owners *ownerList, top string, limit int) (complete bool) {
	for dirs := []string{"."}; len(dirs) > 0; dirs = dirs[1:] {
		names, err := list(filepath.Join(top, dirs[0]))
		fmt.Fprintf(w, "%q %t\n", names, err == nil)

		for _, name := range names {
			if limit == 0 || ctx.Err() != nil {
				return false
			}
			limit--
			name = path.Join(dirs[0], name)
			info, err := os.Lstat(filepath.Join(top, name))
			if err != nil {
				continue
			}

			describe(w, name, info)
			owners.add(name, info)
			if info.IsDir() {
				dirs = append(dirs, name)
			}
			if info.Mode()&fs.ModeSymlink == 0 {
				continue
			}
			if target, err := os.Stat(filepath.Join(top, name)); err == nil {
				describe(w, name, target)
				owners.add(name, target)
			}
		}
	}
	return true
}

func list(dir string) ([]string, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

func describe(w io.Writer, name string, info fs.FileInfo) {
	fmt.Fprintf(w, "%q %v\n", name, info.Mode().Type())
	if info.Mode().IsRegular() {
		fmt.Fprintln(w, info.Size(), info.ModTime().UnixNano())
	}
}
