package staging_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// fixedStream is a stream whose input is fixed in advance.
type fixedStream struct {
	io.Reader
	io.Writer
}

func (fixedStream) Close() error      { return nil }
func (fixedStream) CloseWrite() error { return nil }

// FuzzServe sends arbitrary bytes as requests.
func FuzzServe(f *testing.F) {
	var want bytes.Buffer
	wire.WriteFrame(&want, &wire.Want{Job: testJob, Digests: []wire.Digest{{1}}})
	f.Add(want.Bytes())
	f.Add([]byte{0, 0, 0, 1, 0x40})
	f.Fuzz(func(t *testing.T, data []byte) {
		lib := new(staging.Library)
		lib.Add(testJob, rawSource{})
		staging.Serve(t.Context(), fixedStream{bytes.NewReader(data), io.Discard}, lib.Lookup)
	})
}

// manifestOf parses a manifest from text with one entry per line: "d PATH", "f PATH" or "l PATH TARGET".
// The content of each file is its own path.
func manifestOf(text string) (*wire.Manifest, rawSource) {
	m := new(wire.Manifest)
	src := rawSource{}
	for line := range strings.Lines(text) {
		kind, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		path, target, _ := strings.Cut(rest, " ")
		switch kind {
		case "d":
			m.Files = append(m.Files, wire.File{Path: path, Mode: wire.ModeDir | 0o500})
		case "l":
			m.Files = append(m.Files, wire.File{Path: path, Mode: wire.ModeLink | 0o777, Link: target})
		case "f":
			f := wire.File{Path: path, Mode: 0o444, Size: int64(len(path))}
			if len(path) > 0 {
				f.Chunks = []wire.Chunk{{Digest: src.add([]byte(path)), Size: uint32(len(path))}}
			}
			m.Files = append(m.Files, f)
		}
	}
	slices.SortFunc(m.Files, func(a, b wire.File) int { return wire.ComparePaths(a.Path, b.Path) })
	return m, src
}

// FuzzMaterialize writes arbitrary manifests as inputs and as results. Nothing outside the root may be
// created or changed, and no link among the results may point outside.
func FuzzMaterialize(f *testing.F) {
	f.Add("d a\nf a/b\nl c a/b\n")
	f.Add("l a ..\nf a/b\n")
	f.Add("d d\nd d/e\nl d/e/u ../..\nl v d/e/u/../x\n")
	f.Add("f ../x\nf /etc/x\nf a/../../x\n")
	f.Add("d d\nl d/l ..\nl k d/l\nf stdout\nd Stderr\nf Stderr/l\n")
	f.Add("l a b\nl b a\n")
	f.Fuzz(func(t *testing.T, text string) {
		outer, err := filepath.EvalSymlinks(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		m, src := manifestOf(text)
		if m.Validate() != nil {
			return
		}
		set := src.set(m)
		write(t, outer+"/sentinel", []byte("untouched"), 0o600)
		for i, act := range []func(root *os.Root) error{
			func(root *os.Root) error {
				store, err := staging.OpenStore(outer+"/chunks", 0)
				if err != nil {
					t.Fatal(err)
				}
				defer store.Close()
				for d, b := range src {
					if err := store.Put(testJob, d, b); err != nil {
						t.Fatal(err)
					}
				}
				return staging.Materialize(t.Context(), set, store, root)
			},
			func(root *os.Root) error {
				_, err := staging.NewResults(root).Fetch(t.Context(), resultRequest(serving(t, src), set), 1, 1)
				return err
			},
		} {
			dir := filepath.Join(outer, "in")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			root := openRoot(t, dir)
			_ = act(root) // most manifests are rejected
			err := filepath.WalkDir(dir, func(name string, d os.DirEntry, err error) error {
				if err != nil {
					return err
				}
				if to, err := filepath.EvalSymlinks(name); i == 1 && err == nil && to != dir && !strings.HasPrefix(to, dir+string(filepath.Separator)) {
					t.Errorf("writer %d: %s points outside the root, to %s", i, name, to)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			root.Close() // Windows cannot remove an open directory
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
			entries, _ := os.ReadDir(outer)
			got, err := os.ReadFile(outer + "/sentinel")
			if len(entries) != 1 || string(got) != "untouched" {
				t.Errorf("writer %d changed files outside the root: entries %v, sentinel %q, error %v", i, entries, got, err)
			}
		}
	})
}

// FuzzGlob checks that ParseList accepts exactly the globs that glob.Check accepts, and that a match is entered.
func FuzzGlob(f *testing.F) {
	for _, s := range []string{"*", "**/x", "a/**/b/**", "[a-z]", "\\*", "a//b/."} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		if strings.HasPrefix(pattern, "!") {
			t.Skip("an exclusion needs another pattern")
		}
		list, err := glob.ParseList([]string{pattern})
		if bad := glob.Check(pattern); (bad == nil) != (err == nil) {
			t.Fatalf("%q: Check returned %v, but ParseList returned %v", pattern, bad, err)
		}
		if list.Match("a/b/x") && !list.Enters("a/b") {
			t.Errorf("%q matches a/b/x, but does not enter a/b", pattern)
		}
	})
}
