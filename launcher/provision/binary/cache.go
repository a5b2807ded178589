package binary

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record/programs"
)

// maxCached is the maximum number of files in the cache, which are pilot binaries and their compressed
// copies. The least recently used is evicted first.
const maxCached = 16

// cachePath returns the path in the cache of this build's binary for a platform. It creates the cache
// directory if necessary.
func (f *Finder) cachePath(platform string) (string, error) {
	dir, err := cacheDir(f.opts.Cache)
	if err != nil {
		return "", err
	}
	id, err := programs.Build()
	if err != nil {
		return "", err
	}
	name := id + "-" + fileName(platform)
	if strings.HasPrefix(platform, "windows/") {
		name += ".exe" // a program cannot be started without it
	}
	return filepath.Join(dir, name), nil
}

// cacheDir creates the cache directory if necessary, and returns its path. See [Options.Cache] for dir.
func cacheDir(dir string) (string, error) {
	if dir == "" {
		base, err := os.UserCacheDir()
		if err != nil {
			return "", hint.Errorf(err, "set XDG_CACHE_HOME to a writable directory")
		}
		dir = filepath.Join(base, "zorilla", "pilots")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}
	isShared := runtime.GOOS != "windows" && info.Mode().Perm()&0o022 != 0 // Windows reports mode 0777 for a private directory too
	if !info.IsDir() || isShared {
		return "", hint.Errorf(fmt.Errorf("other users can write to %s (mode %04o)", dir, info.Mode().Perm()), "run chmod 700 %s", dir)
	}
	return dir, nil
}

// storeCompressed caches a compressed binary at path. The file starts with the SHA-256 of the rest, so that
// a file that a power failure has damaged is never uploaded.
func storeCompressed(path string, packed []byte) {
	sum := sha256.Sum256(packed)
	_ = store(path, func(w io.Writer) error { // best effort: the next run compresses the binary again
		_, err := io.Copy(w, io.MultiReader(bytes.NewReader(sum[:]), bytes.NewReader(packed)))
		return err
	})
}

// readCompressed returns the data that [storeCompressed] has cached at path, or nil if it is missing or
// damaged.
func readCompressed(path string) []byte {
	data, err := os.ReadFile(path)
	if err != nil || len(data) < sha256.Size {
		return nil
	}
	sum := [sha256.Size]byte(data)
	packed := data[sha256.Size:]
	if sum != sha256.Sum256(packed) {
		return nil
	}
	touch(path)
	return packed
}

// touch marks a cached binary as recently used.
func touch(path string) {
	now := time.Now()
	_ = os.Chtimes(path, now, now) // best effort: the time affects only the order of eviction from the cache
}

// store writes a binary to the cache atomically and evicts the oldest ones.
func store(path string, write func(io.Writer) error) error {
	part, err := os.CreateTemp(filepath.Dir(path), ".part-*")
	if err != nil {
		return err
	}
	err = write(part)
	err = errors.Join(err, part.Chmod(0o700), part.Close())
	if err == nil {
		err = os.Rename(part.Name(), path)
	}
	if err != nil {
		os.Remove(part.Name())
		return err
	}
	prune(filepath.Dir(path))
	return nil
}

// prune limits the size of the cache. It ignores errors, because the next call tries again.
func prune(dir string) {
	list, err := os.ReadDir(dir)
	if err != nil {
		return
	}

	var files []os.FileInfo
	for _, d := range list {
		info, err := d.Info()
		switch {
		case err != nil || !info.Mode().IsRegular(): // only regular files are pruned
		case d.Name()[0] != '.':
			files = append(files, info)
		case strings.HasPrefix(d.Name(), ".lock"): // never remove a lock file, because another process may hold the lock
		case time.Since(info.ModTime()) > 24*time.Hour:
			os.Remove(filepath.Join(dir, d.Name())) // left over from a killed build
		}
	}

	slices.SortFunc(files, func(a, b os.FileInfo) int {
		return cmp.Or(b.ModTime().Compare(a.ModTime()), cmp.Compare(a.Name(), b.Name()))
	})
	for _, info := range files[min(maxCached, len(files)):] {
		os.Remove(filepath.Join(dir, info.Name()))
	}
}
