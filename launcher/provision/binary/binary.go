// Package binary finds or builds a pilot binary for a platform.
//
// It tries these sources in order: a path that the user has given, a binary that a release has embedded in
// this program, the user's cache, a build from source with the Go toolchain, and an installed
// zorilla-pilot or zorilla. The calling program is never the pilot, unless it sets Options.Self. Such a
// program ignores the PATH, and its last resorts are a zorilla-pilot beside it and itself.
//
// Each candidate is inspected: it must be an executable for the wanted platform, of a sane size, and
// static, because the C library of a site is unknown.
//
// A binary in the cache or in a release belongs to exactly one build of this program, so that pilots and
// launchers of different builds are not mixed.
//
// This package does not upload the binary to a site.
package binary

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/progress"
)

const (
	// maxSize is the maximum size in bytes of a pilot binary that is uploaded to sites. A stripped pilot
	// has less than a tenth of that.
	maxSize = 128 << 20
	// buildTimeout limits a build from source, including the wait for a build by another process.
	buildTimeout = 5 * time.Minute
	// pilotPackage is the import path of the pilot's main package.
	pilotPackage = "github.com/zorilla-grid/zorilla/cmd/zorilla-pilot"
)

// Options configure where a [Finder] searches. The zero value of each field selects its default.
type Options struct {
	Pilot string // explicit path, from a flag; empty means $ZORILLA_PILOT
	Cache string // cache directory; empty means zorilla/pilots in the user's cache directory
	Go    string // go command; empty means the one in PATH or in GOROOT, "none" means no builds
	Dir   string // directory of the module's source; empty means search for it

	// Self allows this program to be the pilot. Its main must run the pilot when it is started
	// under the name [LocalName].
	Self bool

	// Reproducible makes the results of [Finder.BuildPilot] and [Finder.BuildBackend] independent of this
	// machine and its paths. Such a build cannot reuse the packages of a plain go build.
	Reproducible bool

	// Log receives a one-line message for the user when a slow step begins. It may be nil.
	Log func(text string)

	// Progress receives the progress of a build of the pilot, in bytes of source code. It may be nil.
	Progress func(progress.Update)
}

// Binary is a pilot binary that was found and inspected.
type Binary struct {
	Platform string // such as "linux/amd64"
	Path     string // path of the file; empty if the binary is only in memory
	Digest   string // SHA-256 of the content, hexadecimal
	Size     int64  // bytes
	Static   bool   // needs no dynamic loader
	Source   string // how it was found, for display

	packed []byte // the content in the gzip format, if Path is empty
	cache  string // see [Options.Cache]

	gzipOnce sync.Once
	gzipped  []byte
	gzipErr  error
}

// Open returns the content. The caller closes it.
func (b *Binary) Open() (io.ReadCloser, error) {
	if b.Path == "" {
		return gzip.NewReader(bytes.NewReader(b.packed))
	}
	f, err := os.Open(b.Path)
	if err != nil {
		return nil, fmt.Errorf("pilot binary: %w", err)
	}
	return f, nil
}

// Gzip returns the compressed content, which the caller must not modify. The content is compressed only
// once, and the result is cached in memory and on disk. Gzip returns an error if the content has changed
// since the binary was found. It is safe for concurrent use.
func (b *Binary) Gzip() ([]byte, error) {
	b.gzipOnce.Do(func() { b.gzipped, b.gzipErr = b.gzip() })
	return b.gzipped, b.gzipErr
}

func (b *Binary) gzip() ([]byte, error) {
	if b.packed != nil {
		return b.packed, nil
	}

	dir, err := cacheDir(b.cache)
	if err != nil {
		return b.compress() // the cache only saves time
	}
	path := filepath.Join(dir, b.Digest+".gz")
	if packed := readCompressed(path); packed != nil {
		return packed, b.copyTo(io.Discard)
	}

	packed, err := b.compress()
	if err == nil {
		storeCompressed(path, packed)
	}
	return packed, err
}

// compress returns the content in the gzip format.
func (b *Binary) compress() ([]byte, error) {
	out := bytes.NewBuffer(make([]byte, 0, b.Size/2))

	// Use the fastest compression level, because the first worker waits for the compression. For a pilot
	// that compresses to 8 MB, BestSpeed takes 0.2 s. Level 6 takes 0.8 s and saves 6 % of the bytes,
	// which pays off only on links slower than 6 Mbit/s.
	z, _ := gzip.NewWriterLevel(out, gzip.BestSpeed)
	if err := b.copyTo(z); err != nil {
		return nil, err
	}
	z.Close()
	return out.Bytes(), nil
}

// copyTo writes the content to w, and checks its digest. It does not hold the whole content in memory, because
// that would be the largest part of the launcher's peak memory.
func (b *Binary) copyTo(w io.Writer) error {
	r, err := b.Open()
	if err != nil {
		return err
	}
	defer r.Close()

	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(sum, w), io.LimitReader(r, b.Size+1)); err != nil {
		return fmt.Errorf("read pilot binary %s: %w", b.Path, err)
	}
	if hex.EncodeToString(sum.Sum(nil)) != b.Digest {
		return fmt.Errorf("pilot binary %s changed while it was in use", b.Path)
	}
	return nil
}

// NotFoundError reports that no source provided a pilot binary.
type NotFoundError struct {
	Platform string
	Err      error // the reason, with a hint for the user
}

func (e *NotFoundError) Error() string {
	return fmt.Sprintf("no pilot binary for %s: %v", e.Platform, e.Err)
}

// Unwrap returns the reason.
func (e *NotFoundError) Unwrap() error { return e.Err }

// Finder finds pilot binaries and caches the result for each platform. It is safe for concurrent use.
type Finder struct {
	opts Options

	mu    sync.Mutex
	found map[string]*search // by platform
	wg    sync.WaitGroup
}

// search is a running or finished search for the binary of one platform.
type search struct {
	done   chan struct{}
	cancel context.CancelFunc
	binary *Binary
	err    error
}

// New returns a Finder.
func New(opts Options) *Finder {
	return &Finder{opts: opts, found: make(map[string]*search)}
}

// Prefetch starts a background search for the binary of a platform, such as "linux/amd64". This lets a
// slow build overlap with the login to a site.
func (f *Finder) Prefetch(platform string) { f.start(platform) }

// Find returns the binary for a platform, such as "linux/amd64". The error is a
// [NotFoundError] when there is none.
func (f *Finder) Find(ctx context.Context, platform string) (*Binary, error) {
	s := f.start(platform)
	select {
	case <-s.done:
		return s.binary, s.err
	case <-ctx.Done():
		return nil, fmt.Errorf("find pilot binary for %s: %w", platform, ctx.Err())
	}
}

// start returns the search for a platform, and starts it if necessary. All callers share the search, so it
// does not use any caller's context.
func (f *Finder) start(platform string) *search {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.found[platform]; s != nil {
		return s
	}
	ctx, cancel := context.WithTimeout(context.Background(), buildTimeout)
	s := &search{done: make(chan struct{}), cancel: cancel}
	f.found[platform] = s
	f.wg.Go(func() {
		defer close(s.done)
		defer cancel()
		s.binary, s.err = f.search(ctx, platform)
		if s.binary != nil {
			s.binary.cache = f.opts.Cache
		}
	})
	return s
}

// Close cancels the running searches and their builds, and waits for them to end.
func (f *Finder) Close() {
	f.mu.Lock()
	for _, s := range f.found {
		s.cancel()
	}
	f.mu.Unlock()
	f.wg.Wait()
}
