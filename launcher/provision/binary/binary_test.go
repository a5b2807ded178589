package binary_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"debug/elf"
	encoding "encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

var here = runtime.GOOS + "/" + runtime.GOARCH

// hermetic hides the user's $ZORILLA_PILOT, and returns the path of an empty cache.
func hermetic(t *testing.T) string {
	t.Helper()
	t.Setenv("ZORILLA_PILOT", "")
	return filepath.Join(t.TempDir(), "cache")
}

// program writes a file that looks like a static Linux program for a processor, and returns its path.
func program(t *testing.T, machine elf.Machine) string {
	t.Helper()
	header, err := encoding.Append(nil, encoding.LittleEndian, elf.Header64{
		Ident:   [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:    uint16(elf.ET_EXEC),
		Machine: uint16(machine),
		Version: uint32(elf.EV_CURRENT),
	})
	if err != nil {
		t.Fatal(err)
	}
	code := make([]byte, 64<<10)
	rand.Read(code)

	path := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(path, append(header, code...), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func find(t *testing.T, o binary.Options, platform string) (*binary.Binary, error) {
	t.Helper()
	f := binary.New(o)
	t.Cleanup(f.Close)
	return f.Find(t.Context(), platform)
}

func TestExplicit(t *testing.T) {
	cache := hermetic(t)
	path := program(t, elf.EM_AARCH64)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)

	b, err := find(t, binary.Options{Pilot: path, Cache: cache}, "linux/arm64")
	if err != nil {
		t.Fatal(err)
	}
	if b.Path != path || b.Size != int64(len(content)) || b.Digest != hex.EncodeToString(sum[:]) || !b.Static || b.Platform != "linux/arm64" {
		t.Errorf("found %+v", b)
	}
	packed, err := b.Gzip()
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(z); err != nil || !bytes.Equal(got, content) {
		t.Errorf("unpacked: %d bytes, %v; want the %d of the file", len(got), err, len(content))
	}

	if again, err := b.Gzip(); err != nil || &again[0] != &packed[0] {
		t.Errorf("the second call of Gzip compressed the binary again: %v", err)
	}

	// A later run uses the compressed copy on disk, unless that is damaged.
	cached := filepath.Join(cache, b.Digest+".gz")
	for _, damaged := range []bool{false, true} {
		if damaged {
			if err := os.Truncate(cached, 1000); err != nil {
				t.Fatal(err)
			}
		}
		before, err := os.Stat(cached)
		if err != nil {
			t.Fatal(err)
		}
		os.SameFile(before, before) // on Windows, only the first comparison reads the file's identity

		later, err := find(t, binary.Options{Pilot: path, Cache: cache}, "linux/arm64")
		if err != nil {
			t.Fatal(err)
		}
		if again, err := later.Gzip(); err != nil || !bytes.Equal(again, packed) {
			t.Errorf("damaged = %v: Gzip returned %d bytes, %v; want the %d of the first run", damaged, len(again), err, len(packed))
		}
		if after, err := os.Stat(cached); err != nil || os.SameFile(before, after) == damaged {
			t.Errorf("damaged = %v: want the cached file to be replaced only if it is damaged (%v)", damaged, err)
		}
	}

	t.Setenv("ZORILLA_PILOT", path)
	if b, err := find(t, binary.Options{Cache: cache}, "linux/arm64"); err != nil || b.Path != path {
		t.Errorf("named by the environment: %+v, %v", b, err)
	}

	// A file that changes after it was inspected is not uploaded.
	if b, err = find(t, binary.Options{Pilot: path, Cache: cache}, "linux/arm64"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, append(content, 0), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Gzip(); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a changed file was packed: %v", err)
	}
}

// An unusable --pilot is an error. No other binary is used in its place.
func TestExplicitRefused(t *testing.T) {
	cache := hermetic(t)
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	arm := program(t, elf.EM_AARCH64)
	content, err := os.ReadFile(arm)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, path string }{
		{"missing", filepath.Join(dir, "none")},
		{"directory", dir},
		{"empty", write("empty", nil)},
		{"script", write("script", []byte("#!/bin/sh\n"))},
		{"truncated", write("head", content[:40])},
		{"another platform", arm},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b, err := find(t, binary.Options{Pilot: tt.path, Cache: cache, Go: "none"}, "linux/amd64")
			if _, ok := errors.AsType[*binary.NotFoundError](err); !ok {
				t.Fatalf("found %+v, %v; want a NotFoundError", b, err)
			}
			golden.Check(t, "", err)
		})
	}
}

// A dynamically linked pilot would run only on hosts with the same C library.
func TestDynamicRefused(t *testing.T) {
	skip.UnlessLinux(t, "looks for a dynamic ELF file")
	cache := hermetic(t)
	for _, path := range []string{"/bin/ls", "/usr/bin/env"} {
		_, err := find(t, binary.Options{Pilot: path, Cache: cache}, here)
		if !errors.Is(err, binary.ErrNotStatic) {
			t.Errorf("%s: %v, want a refusal because it is not static", path, err)
		}
	}
}

// The error omits the sources that have no binary at all.
func TestNotFound(t *testing.T) {
	cache := hermetic(t)
	_, err := find(t, binary.Options{Cache: cache, Go: "none", Self: true}, "plan9/mips")
	if _, ok := errors.AsType[*binary.NotFoundError](err); !ok {
		t.Fatalf("got %v, want a NotFoundError", err)
	}
	golden.Check(t, "", err)
	for _, p := range []string{"", "linux", "linux/", "../x", "linux/amd64/v2"} {
		_, err := find(t, binary.Options{Cache: cache, Go: "none"}, p)
		golden.Check(t, "platform="+p, err)
	}
}

func TestHostileCache(t *testing.T) {
	skip.UnlessUnix(t, "directories have no modes on Windows")
	cache := hermetic(t)
	if err := errors.Join(os.Mkdir(cache, 0o700), os.Chmod(cache, 0o777)); err != nil {
		t.Fatal(err)
	}
	_, err := find(t, binary.Options{Cache: cache, Go: "none"}, "linux/s390x")
	if err == nil || !strings.Contains(err.Error(), "0777") {
		t.Errorf("got %v, want an error with the mode of the cache", err)
	}
}

// The log of a build counts the packages and stores the compiler's errors, however the writes are split.
func TestCompileLog(t *testing.T) {
	const stderr = "net\nexample.com/a\n# example.com/a\na.go:1: undefined: net\nkilled"
	for size := 1; size <= len(stderr); size++ {
		var done int64
		log := binary.CompileLog(map[string]int64{"net": 100, "example.com/a": 20, "os": 3}, func(n int64) { done += n })
		for chunk := range slices.Chunk([]byte(stderr), size) {
			log.Write(chunk)
		}
		if want := "# example.com/a\na.go:1: undefined: net\nkilled"; done != 120 || log.String() != want {
			t.Errorf("writes of %d bytes: %d bytes done, log %q; want 120 and %q", size, done, log, want)
		}
	}
}

// The pilot that the go command builds from source is static and small.
func TestBuildFromSource(t *testing.T) {
	long.Require(t)
	b, err := find(t, binary.Options{Cache: hermetic(t)}, "linux/amd64")
	if err != nil {
		t.Fatal(err)
	}
	if !b.Static || b.Size > 18<<20 {
		t.Errorf("built %+v; want a static one of at most 18 MiB", b)
	}
}

// Any flag would keep an installation from reusing the packages of a plain go build. A release must not depend on
// the machine that builds it.
func TestCompilerFlags(t *testing.T) {
	if flags := binary.New(binary.Options{}).CompilerFlags(here); len(flags) > 0 {
		t.Errorf("an installation has the flags %q, want none", flags)
	}

	release := binary.New(binary.Options{Reproducible: true})
	native := release.CompilerFlags(here)
	cross := release.CompilerFlags("plan9/arm")
	if !slices.Contains(native, "-trimpath") || !slices.Equal(native, cross) {
		t.Errorf("a release has the flags %q here and %q elsewhere; want the same, with -trimpath", native, cross)
	}
}

// fakeGo is a go command whose builds copy the file $PROGRAM.
const fakeGo = `#!/bin/sh
while [ "$1" != -o ]; do shift; done
cp "$PROGRAM" "$2"
`

// A pilot that was built is cached. Concurrent searches share one build.
func TestBuildIsCached(t *testing.T) {
	skip.UnlessShell(t)
	gocmd := filepath.Join(t.TempDir(), "go")
	if err := gattest.WriteProgram(gocmd, []byte(fakeGo), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PROGRAM", program(t, elf.EM_X86_64))

	cache := hermetic(t)
	var mu sync.Mutex
	builds := 0
	o := binary.Options{Cache: cache, Go: gocmd, Dir: "../../..", Log: func(string) {
		mu.Lock()
		defer mu.Unlock()
		builds++
	}}
	const platform = "linux/amd64"
	finders := []*binary.Finder{binary.New(o), binary.New(o)}
	var wg sync.WaitGroup
	found := make([]*binary.Binary, len(finders))
	for i, f := range finders {
		defer f.Close()
		f.Prefetch(platform)
		wg.Go(func() {
			b, err := f.Find(t.Context(), platform)
			if err != nil {
				t.Error(err)
			}
			found[i] = b
		})
	}
	wg.Wait()
	if t.Failed() {
		return
	}
	if builds != 1 {
		t.Errorf("%d builds, want 1", builds)
	}
	if found[0].Digest != found[1].Digest {
		t.Errorf("two binaries: %+v and %+v", found[0], found[1])
	}
	if b := found[0]; filepath.Dir(b.Path) != cache {
		t.Errorf("built %+v; want it in %s", b, cache)
	}
	// Later searches need no toolchain.
	b, err := find(t, binary.Options{Cache: cache, Go: "none"}, platform)
	if err != nil || filepath.Dir(b.Path) != cache || b.Digest != found[0].Digest {
		t.Errorf("afterwards: %+v, %v; want it from the cache", b, err)
	}

	// A damaged file in the cache is built again.
	if err := os.Truncate(b.Path, 40); err != nil {
		t.Fatal(err)
	}
	b, err = find(t, o, platform)
	if err != nil || b.Digest != found[0].Digest || builds != 2 {
		t.Errorf("after damage: %+v, %v, %d builds; want the same binary built again", b, err, builds)
	}
}

func TestFindStopsWithContext(t *testing.T) {
	cache := hermetic(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	f := binary.New(binary.Options{Cache: cache, Go: filepath.Join(cache, "no-go")})
	defer f.Close()
	// The search may be done at once; if it is not, the context ends the wait.
	if _, err := f.Find(ctx, "linux/s390x"); err == nil {
		t.Error("found a binary for a platform without one")
	}
}

func TestLocal(t *testing.T) {
	skip.UnlessSymlinks(t)
	cache := hermetic(t)
	dir := t.TempDir()
	f := binary.New(binary.Options{Cache: cache, Go: "none", Self: true})
	defer f.Close()
	if err := os.Symlink("a-removed-release", filepath.Join(dir, binary.LocalName)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time the link is there already
		path, err := f.Local(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		if to, err := filepath.EvalSymlinks(path); err != nil || to != self || filepath.Base(path) != binary.LocalName {
			t.Errorf("Local = %q which is %q, %v; want this program, %q, as %s", path, to, err, self, binary.LocalName)
		}
	}
	explicit := binary.New(binary.Options{Pilot: filepath.Join(dir, "none"), Cache: cache})
	defer explicit.Close()
	if path, err := explicit.Local(t.Context(), dir); err == nil {
		t.Errorf("Local returned %q in place of a missing --pilot", path)
	}
}
