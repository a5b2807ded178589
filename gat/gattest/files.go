package gattest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"testing/iotest"

	"github.com/zorilla-grid/zorilla/gat"
)

var fileTests = map[string]func(*site){
	"round trip": func(s *site) {
		random := make([]byte, 3<<20)
		rand.Read(random)
		for _, data := range [][]byte{nil, []byte("a"), []byte("line\r\n\x00\xff"), random} {
			name := s.file()
			s.put(name, 0o644, data)
			if got, err := s.read(name); err != nil || !bytes.Equal(got, data) {
				s.Errorf("wrote %d bytes, but read back %d different bytes (%v)", len(data), len(got), err)
			}
		}
	},

	"odd names": func(s *site) {
		for _, base := range awkward {
			if base == "" || strings.ContainsAny(base, "/\x00") {
				continue
			}
			name := s.file() + base
			s.put(name, 0o600, []byte(base))
			if got, err := s.read(name); err != nil || string(got) != base {
				s.Errorf("file %q holds %q (%v)", name, got, err)
			}
			if err := s.files().Remove(s.ctx, name); err != nil {
				s.Errorf("remove %q: %v", name, err)
			}
			if _, err := s.read(name); err == nil {
				s.Errorf("file %q still exists after Remove", name)
			}
		}
	},

	"replaces": func(s *site) {
		name := s.file()
		s.put(name, 0o600, []byte("a longer text than the next"))
		s.put(name, 0o600, []byte("short"))
		if got, err := s.read(name); err != nil || string(got) != "short" {
			s.Errorf("replaced file holds %q (%v)", got, err)
		}
	},

	"atomic replacement": func(s *site) {
		name := s.file()
		one := bytes.Repeat([]byte("1"), 300_000)
		two := bytes.Repeat([]byte("2"), 200_000)
		s.put(name, 0o600, one)
		ctx, stop := context.WithCancel(s.ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			defer stop()
			for i := range 10 {
				s.put(name, 0o600, [][]byte{two, one}[i%2])
			}
		})
		for ctx.Err() == nil {
			got, err := s.read(name)
			if err != nil || (!bytes.Equal(got, one) && !bytes.Equal(got, two)) {
				s.Errorf("during replacement the file had %d bytes, matching neither version (%v)", len(got), err)
				break
			}
		}
		wg.Wait()
	},

	"broken source": func(s *site) {
		dir := s.dir()
		name := path.Join(dir, "file")
		s.put(name, 0o600, []byte("old"))
		source := io.MultiReader(bytes.NewReader(make([]byte, 100_000)), iotest.ErrReader(errors.New("source read failed")))
		if err := s.files().Put(s.ctx, name, 0o600, source); err == nil || !strings.Contains(err.Error(), "source read failed") {
			s.Errorf("put from a broken source: %v, want its error", err)
		}
		if got, err := s.read(name); err != nil || string(got) != "old" {
			s.Errorf("after a failed Put the file has %d bytes (%v), want the old contents", len(got), err)
		}
		s.checkContents(dir, "file")
	},

	"ended context": func(s *site) {
		dir := s.dir()
		name := path.Join(dir, "file")
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		// The context ends in the middle of an endless source.
		n := 0
		source := readerFunc(func(b []byte) (int, error) {
			n += len(b)
			if n > 1<<20 {
				cancel()
			}
			clear(b)
			return len(b), nil
		})
		if err := s.files().Put(ctx, name, 0o600, source); err == nil {
			s.Error("Put succeeded although its context was cancelled")
		}
		if _, err := s.read(name); err == nil {
			s.Error("the file exists although Put was cancelled")
		}
		s.checkContents(dir)
	},

	"modes": func(s *site) {
		if _, ok := s.Login.(gat.Runner); !ok {
			s.Skip("checking modes needs a login that can run commands")
		}
		for mode, want := range map[fs.FileMode]string{0o600: "-rw-------", 0o755: "-rwxr-xr-x", 0o400: "-r--------"} {
			name := s.file()
			s.put(name, mode, []byte("x"))
			if got := strings.TrimSpace(string(s.mustRun(ToolMode, name).out)); got != want {
				s.Errorf("mode %v is %q, want %q", mode, got, want)
			}
		}
	},

	"limit": func(s *site) {
		name := s.file()
		s.put(name, 0o600, []byte("0123456789"))
		for limit, want := range map[int64]string{0: "", 1: "0", 4: "0123", 10: "0123456789", 99: "0123456789", -1: "0123456789"} {
			var b bytes.Buffer
			if err := s.files().Get(s.ctx, name, &b, limit); err != nil || b.String() != want {
				s.Errorf("get at most %d bytes: %q (%v), want %q", limit, b.String(), err, want)
			}
		}
	},

	"missing": func(s *site) {
		name := s.file()
		s.checkClass(s.files().Get(s.ctx, name, io.Discard, -1), gat.NotFound, "get a missing file")
		s.checkClass(s.files().Get(s.ctx, name, io.Discard, 5), gat.NotFound, "get the beginning of a missing file")
		if err := s.files().Put(s.ctx, name+"/sub/file", 0o600, strings.NewReader("x")); err == nil {
			s.Error("put into a missing directory: no error")
		}
		s.put(name, 0o600, nil)
		if err := s.files().Remove(s.ctx, name+"-a", name, name+"-b"); err != nil {
			s.Errorf("remove missing files: %v", err)
		}
		if _, err := s.read(name); err == nil {
			s.Error("a file between missing ones was not removed")
		}
		if err := s.files().Remove(s.ctx); err != nil {
			s.Errorf("remove nothing: %v", err)
		}
	},

	"relative": func(s *site) {
		s.checkClass(s.files().Put(s.ctx, "x", 0o600, strings.NewReader("x")), gat.Invalid, "put to a relative path")
		s.checkClass(s.files().Get(s.ctx, "x", io.Discard, -1), gat.Invalid, "get a relative path")
		s.checkClass(s.files().Remove(s.ctx, "x"), gat.Invalid, "remove a relative path")
	},
}

func (s *site) files() gat.Files { return s.Login.(gat.Files) }

func (s *site) put(name string, mode fs.FileMode, data []byte) {
	s.Helper()
	if err := s.files().Put(s.ctx, name, mode, bytes.NewReader(data)); err != nil {
		s.Errorf("put %q: %v", name, err)
	}
}

// dir creates a directory for this test. If the login cannot run commands, it returns the shared s.Dir.
func (s *site) dir() string {
	s.Helper()
	if _, ok := s.Login.(gat.Runner); !ok {
		s.Log("not checking for partial files: the login cannot run commands")
		return s.Dir
	}
	dir := s.file()
	if r := s.mustRun(ToolMkdir, dir); r.code != 0 {
		s.Fatalf("mkdir %s: %s", dir, r.errs)
	}
	return dir
}

// checkContents checks that a directory created by [site.dir] eventually contains only the files in want,
// and no partial files.
func (s *site) checkContents(dir string, want ...string) {
	s.Helper()
	if dir == s.Dir {
		return
	}
	var names []string
	s.eventually("no partial file remains", func() bool {
		names = strings.Fields(string(s.mustRun(ToolList, dir).out))
		return slices.Equal(names, want)
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
