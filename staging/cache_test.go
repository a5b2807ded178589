//go:build unix

package staging_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A cachedProject is a directory that successive pilots fetch on a host with a cache.
type cachedProject struct {
	t       *testing.T
	dir     string
	files   map[string][]byte
	cache   *store.Cache
	options staging.BuildOptions
}

const (
	projectBytes = 3<<20 + 100<<10 + 50*3000
	listBytes    = 5000 // upper bound on the size of the manifest and the times
)

func newCachedProject(t *testing.T) *cachedProject {
	p := &cachedProject{t: t, dir: t.TempDir(), files: make(map[string][]byte),
		cache: &store.Cache{Dir: t.TempDir() + "/cache", MaxBytes: 1 << 30, Lease: time.Hour}}
	p.put("large", append(random(3<<20), make([]byte, 1<<20)...))
	p.put("middle", random(100<<10))
	for i := range 50 {
		p.put(fmt.Sprintf("d/%d", i), random(3000))
	}
	return p
}

func (p *cachedProject) put(name string, data []byte) {
	p.files[name] = data
	write(p.t, filepath.Join(p.dir, name), data, 0o644)
}

// metered counts the bytes that a source serves.
type metered struct {
	staging.Source
	bytes atomic.Int64
}

func (m *metered) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	b, err := m.Source.Blob(ctx, d, buf)
	m.bytes.Add(int64(len(b)))
	return b, err
}

// run simulates one pilot, and checks how many bytes of content were sent to it.
func (p *cachedProject) run(content int64, meanwhile ...func()) {
	p.t.Helper()
	if sent := p.runPilot(meanwhile...); sent < content || sent > content+listBytes {
		p.t.Errorf("%d bytes were sent, want %d plus the manifests", sent, content)
	}
}

func (p *cachedProject) build() *staging.Built {
	p.t.Helper()
	set, err := staging.Build(p.t.Context(), []staging.Input{{Src: p.dir, Dst: "."}}, p.options)
	must(p.t, err)
	return set
}

// runPilot simulates one pilot. Its worker checks the input files and then overwrites them.
func (p *cachedProject) runPilot(meanwhile ...func()) (sent int64) {
	t := p.t
	t.Helper()
	set := p.build()
	s := openStore(t, 0)
	src := &metered{Source: set}
	workDir := t.TempDir()
	s.Cache = p.cache
	if err := s.Fetch(t.Context(), request(serving(t, src), set.Name())); err != nil {
		t.Fatal(err)
	}
	if err := s.AddToCache(testJob); err != nil {
		t.Log(err) // a real pilot also continues after this error
	}
	for _, f := range meanwhile {
		f()
	}
	if err := errors.Join(staging.Materialize(t.Context(), set.Name(), s, openRoot(t, workDir)), s.Drop(testJob)); err != nil {
		t.Fatal(err)
	}
	for name, want := range p.files {
		if got, err := os.ReadFile(filepath.Join(workDir, name)); !bytes.Equal(got, want) {
			t.Errorf("the worker's copy of %s has wrong content, error %v", name, err)
		}
		damage(t, filepath.Join(workDir, name))
	}
	return src.bytes.Load()
}

// damage overwrites the beginning of a file. It does not truncate the file, because ext4 would then
// write it to the disk at once.
func damage(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteString("broken")
	must(t, err, f.Close())
}

// each calls do for every file in the cache.
func (p *cachedProject) each(do func(path string, data []byte) error) {
	p.t.Helper()
	paths, _ := filepath.Glob(p.cache.Dir + "/*")
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err := errors.Join(err, do(path, data)); err != nil {
			p.t.Fatal(err)
		}
	}
}

func TestCacheFetchesOnlyChanges(t *testing.T) {
	p := newCachedProject(t)
	p.run(projectBytes)
	hasLargeFile := false
	p.each(func(_ string, data []byte) error {
		hasLargeFile = hasLargeFile || bytes.Equal(data, p.files["large"])
		return nil
	})
	if info, err := os.Stat(p.cache.Dir); err != nil || info.Mode().Perm() != 0o700 || !hasLargeFile {
		t.Errorf("cache directory %v, error %v, has the large file as one segment: %v; want mode 0700 and true", info, err, hasLargeFile)
	}
	p.run(0)
	p.files["large"][1<<20]++
	p.put("large", p.files["large"])
	p.put("d/7", random(9000))
	p.put("copy", p.files["middle"])
	p.run(256<<10 + 9000)
	p.run(0, func() { os.RemoveAll(p.cache.Dir) }) // a running pilot does not need the cache directory
}

func TestCacheExcludesArguments(t *testing.T) {
	p := newCachedProject(t)
	p.put(".zorilla-words", []byte("TOKEN=secret"))
	p.run(projectBytes)
	p.each(func(path string, data []byte) error {
		if bytes.Contains(data, []byte("TOKEN=secret")) {
			t.Errorf("cache file %s contains the job's environment variables", path)
		}
		return nil
	})
}

// Damaged or expired content in the cache is downloaded again, and is then cached again.
func TestCacheIsNotTrusted(t *testing.T) {
	old := time.Now().Add(-2 * time.Hour)
	for name, damage := range map[string]func(path string, data []byte) error{
		"truncated": func(path string, _ []byte) error { return os.Truncate(path, 10) },
		"expired":   func(path string, _ []byte) error { return os.Chtimes(path, old, old) },
		"wrong content": func(path string, data []byte) error {
			if strings.HasSuffix(path, ".index") {
				return nil
			}
			return os.WriteFile(path, random(len(data)), 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newCachedProject(t)
			p.run(projectBytes)
			p.each(damage)
			p.run(projectBytes)
			p.run(0)
		})
	}
	t.Run("directory is a symbolic link", func(t *testing.T) {
		p := newCachedProject(t)
		p.run(projectBytes)
		symlink(t, p.cache.Dir, p.cache.Dir+".link")
		p.cache.Dir += ".link"
		p.run(projectBytes)
	})
}

func TestCacheBounds(t *testing.T) {
	p := newCachedProject(t)
	p.cache.MaxBytes = 5 << 20
	p.run(projectBytes)
	p.put("large", random(3<<20))
	p.run(3 << 20)
	p.run(0) // the old version of the file was evicted, not the new one
	size := 0
	p.each(func(_ string, data []byte) error { size += len(data); return nil })
	if size > 5<<20 {
		t.Errorf("the cache has %d bytes, want at most 5 MiB", size)
	}
	p.cache.Lease = 0
	if err := p.cache.Prune(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(p.cache.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the cache directory exists after its lease expired: %v", err)
	}
}

// A cache on another file system than the store holds copies instead of hard links.
func TestCacheOnOtherFileSystem(t *testing.T) {
	t.Parallel()
	other, err := os.MkdirTemp("/dev/shm", "test") //nolint:usetesting // it must not be beside t.TempDir
	if err != nil {
		t.Skip("no second file system:", err)
	}
	defer os.RemoveAll(other)

	p := newCachedProject(t)
	p.cache.Dir = filepath.Join(other, "cache")
	p.run(projectBytes)
	p.run(0)
}
