package tree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// addAll returns a Writer that has got one manifest. An entry is "DIR/", "LINK -> TARGET", or a file that
// contains its own path. The names in taken exist before.
func addAll(t *testing.T, taken []string, entries ...string) *Writer {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	w := &Writer{Root: root, Policy: ResultPolicy(0)}
	t.Cleanup(func() {
		w.Close()
		root.Close()
	})
	for _, name := range taken {
		err = errors.Join(err, root.WriteFile(name, []byte("other"), 0o600))
	}

	for _, text := range entries {
		f := &wire.File{Path: text, Mode: 0o644, Size: int64(len(text))}
		if name, target, ok := strings.Cut(text, " -> "); ok {
			f = &wire.File{Path: name, Mode: wire.ModeLink, Link: target}
		} else if name, ok := strings.CutSuffix(text, "/"); ok {
			f = &wire.File{Path: name, Mode: wire.ModeDir | 0o755}
		}
		e, addErr := w.Add(f, 0)
		if e != nil {
			addErr = w.WriteBytes(e, []byte(text))
		}
		err = errors.Join(err, addErr)
	}
	if err := errors.Join(err, w.Flush(nil)); err != nil {
		t.Fatal(err)
	}
	return w
}

// refuseLinks makes each attempt to create a symbolic link fail with err.
func refuseLinks(w *Writer, err error) {
	if w.linker == nil {
		w.linker = newLinker(w)
	}
	w.linker.symlink = func(*Entry, string) error { return err }
}

// finish returns the content of each file, through links and except for the lists of substitutes.
func finish(t *testing.T, w *Writer) map[string]string {
	t.Helper()
	if err := w.Finish(); err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	fs.WalkDir(w.Root.FS(), ".", func(name string, _ fs.DirEntry, _ error) error {
		if data, err := w.Root.ReadFile(name); err == nil && path.Base(name) != ListName {
			files[name] = string(data)
		}
		return nil
	})
	return files
}

func TestWithoutLinks(t *testing.T) {
	type files = map[string]string
	for _, tt := range []struct {
		name    string
		entries []string
		want    files
	}{
		{"file", []string{"a -> b", "b -> d/f", "d/", "d/f"}, files{"a": "d/f", "b": "d/f", "d/f": "d/f"}},
		{"directory with a link", []string{"a -> d", "d/", "d/l -> ../f", "f"}, files{"a/l": "f", "d/l": "f", "f": "f"}},
		{"through a link", []string{"a -> b/f", "b -> d", "d/", "d/f"}, files{"a": "d/f", "b/f": "d/f", "d/f": "d/f"}},
		{"dangling", []string{"a -> none"}, files{"a.symlink": "none\n"}},
		{"circle", []string{"a -> b", "b -> a"}, files{"a.symlink": "b\n", "b.symlink": "a\n"}},
		{"own directory", []string{"d/", "d/l -> .", "top -> ."}, files{"d/l.symlink": ".\n", "top.symlink": ".\n"}},
		{"each other's directories", []string{"a/", "a/l -> ../b", "b/", "b/l -> ../a"},
			files{"a/l/l.symlink": "../a\n", "b/l.symlink": "../a\n"}},
		{"name of the text is taken", []string{"a -> none", "a.symlink"}, files{"a.symlink": "a.symlink", "a.symlink~2": "none\n"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := addAll(t, nil, tt.entries...)
			refuseLinks(w, errors.ErrUnsupported)
			if diff := cmp.Diff(tt.want, finish(t, w)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}

			reported := make(map[string]bool)
			for _, s := range w.Substitutes() {
				reported[s.Path+" -> "+s.Link] = true
			}
			for _, text := range tt.entries {
				if strings.Contains(text, " -> ") && !reported[text] {
					t.Errorf("%s is not among %v", text, w.Substitutes())
				}
			}
		})
	}
}

// Each directory has two links to the previous one, so complete copies would have 2^30 files.
func TestCopiesAreBounded(t *testing.T) {
	entries := []string{"d00/", "d00/f"}
	for i := 1; i <= 30; i++ {
		dir := fmt.Sprintf("d%02d/", i)
		link := fmt.Sprintf(" -> ../d%02d", i-1)
		entries = append(entries, dir, dir+"a"+link, dir+"b"+link)
	}
	w := addAll(t, nil, entries...)
	refuseLinks(w, errors.ErrUnsupported)
	const room = 200
	w.linker.left = room * entryCost

	files := finish(t, w)
	if len(files) > room+len(entries) || files["d01/a/f"] != "d00/f" || files["d30/b.symlink"] != "../d29\n" {
		t.Errorf("got %d files; want copies for the first links, and text for the last", len(files))
	}
}

func TestLinkWaitsForFullDisk(t *testing.T) {
	skip.UnlessUnix(t, "the test uses the error ENOSPC")
	w := addAll(t, nil, "a -> f", "f")
	refuseLinks(w, syscall.ENOSPC)
	if err := w.Finish(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want ENOSPC", err)
	}
	w.linker.symlink = w.symlink
	if files := finish(t, w); files["a"] != "f" || len(w.Substitutes()) > 0 {
		t.Errorf("got %v and the substitutes %v, want a link", files, w.Substitutes())
	}
}

func TestLinkFollowsRenamedTarget(t *testing.T) {
	skip.UnlessSymlinks(t)
	w := addAll(t, []string{"b", "d"}, "a -> b", "b -> d/f", "d/", "d/f")
	want := map[string]string{"a": "d/f", "b": "other", "b~2": "d/f", "d": "other", "d~2/f": "d/f"}
	if diff := cmp.Diff(want, finish(t, w)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}

	lists := Lists{Root: w.Root}
	link, _ := lists.Lookup("b~2")
	if got := lists.Original("d~2/f"); got != "d/f" || link != (Substitute{LinkChanged, "b", "b~2", "d/f"}) || lists.Err != nil {
		t.Errorf("the lists have %q and %v, %v; want the originals", got, link, lists.Err)
	}
}

func TestHostileList(t *testing.T) {
	w := addAll(t, []string{"a", "b", "c"})
	list := `name-taken "a" ".." ""` + "\n" + `name-taken "b" "x/y" ""` + "\nnoise\n" + `name-taken "none" "x" ""` + "\n" + `name-taken "c" "\xff" ""`
	if err := w.Root.WriteFile(ListName, []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	lists := Lists{Root: w.Root}
	for name, want := range map[string]string{"a": "a", "b": "b", "none": "none", "c": "\xff"} {
		if got := lists.Original(name); got != want {
			t.Errorf("the original of %q is %q, want %q", name, got, want)
		}
	}
}
