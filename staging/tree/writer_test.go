//go:build unix

package tree_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

func file(name string) wire.File {
	return wire.File{Path: name, Mode: 0o666, Size: 3, Chunks: []wire.Chunk{{Digest: wire.Digest{1}, Size: 3}}}
}

func dir(name string) wire.File { return wire.File{Path: name, Mode: wire.ModeDir | 0o777} }

func link(name, target string) wire.File {
	return wire.File{Path: name, Mode: wire.ModeLink, Link: target}
}

// newRoot returns a directory with the file "old", the directory "real", the link "alias" to that
// directory, and the link "exit" that points outside.
func newRoot(t *testing.T) *os.Root {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	err = errors.Join(
		root.WriteFile("old", []byte("old"), 0o600),
		root.Mkdir("real", 0o700),
		root.Symlink("real", "alias"),
		root.Symlink("..", "exit"),
	)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// write writes one manifest. Each regular file contains "new".
func write(root *os.Root, policy tree.Policy, files ...wire.File) error {
	w := &tree.Writer{Root: root, Policy: policy}
	defer w.Close()
	for i := range files {
		e, err := w.Add(&files[i], 0)
		if e != nil {
			err = w.WriteBytes(e, []byte("new"))
		}
		if err != nil {
			return err
		}
	}
	if err := w.Flush(nil); err != nil {
		return err
	}
	return w.Finish()
}

// describe returns the mode and content of each entry below root.
func describe(t *testing.T, root *os.Root) map[string]string {
	t.Helper()
	all := make(map[string]string)
	err := fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		data, _ := root.ReadFile(name)
		all[name] = fmt.Sprintf("%o %s", info.Mode().Perm(), data)
		if name == tree.ListName {
			all[name] = "list"
		}
		if target, err := root.Readlink(name); err == nil {
			all[name] = "-> " + target
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestPolicies(t *testing.T) {
	links := []wire.File{link("in", "old"), link("out", "/etc"), link("through", "exit/x")}
	upper := tree.Policy{Conflict: tree.Rename, TopName: strings.ToUpper}
	for _, tt := range []struct {
		name    string
		policy  tree.Policy
		files   []wire.File
		changes map[string]string
		err     error
	}{
		{"fail", tree.Policy{}, []wire.File{file("old")}, nil, fs.ErrExist},
		{"existing directory", tree.Policy{}, []wire.File{dir("real"), file("real/f")},
			map[string]string{"real/f": "666 new"}, nil},
		{"replace", tree.Policy{Conflict: tree.Replace}, []wire.File{dir("alias"), file("alias/f"), file("old"), dir("real")},
			map[string]string{"alias": "777 ", "alias/f": "666 new", "old": "666 new", "real": "777 "}, nil},
		{"rename", tree.Policy{Conflict: tree.Rename}, []wire.File{dir("alias"), file("alias/f"), file("old")},
			map[string]string{"alias~2": "777 ", "alias~2/f": "666 new", "old~2": "666 new", tree.ListName: "list"}, nil},
		{"top name", upper, []wire.File{dir("d"), file("d/f")},
			map[string]string{"D": "777 ", "D/f": "666 new"}, nil},
		{"umask and unlisted parent", tree.Policy{Umask: disk.NewUmask(0o027)}, []wire.File{dir("d"), file("d/e/f")},
			map[string]string{"d": "750 ", "d/e": "750 ", "d/e/f": "640 new"}, nil},
		{"read-only", tree.Policy{ReadOnly: true}, []wire.File{dir("d"), file("f")},
			map[string]string{"d": "555 ", "f": "444 new"}, nil},
		{"inner links", tree.Policy{}, links,
			map[string]string{"in": "-> old", "through": "-> exit/x"}, nil},
		{"resolved links", tree.Policy{Links: tree.ResolvedLinks}, links,
			map[string]string{"in": "-> old"}, nil},
		{"all links", tree.Policy{Links: tree.AllLinks}, links,
			map[string]string{"in": "-> old", "out": "-> /etc", "through": "-> exit/x"}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := newRoot(t)
			want := describe(t, root)
			maps.Copy(want, tt.changes)
			if err := write(root, tt.policy, tt.files...); !errors.Is(err, tt.err) {
				t.Errorf("got error %v, want %v", err, tt.err)
			}
			if diff := cmp.Diff(want, describe(t, root)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestNothingIsWrittenThroughLinks(t *testing.T) {
	root := newRoot(t)
	if err := root.Symlink("old", "shortcut"); err != nil {
		t.Fatal(err)
	}
	want := describe(t, root)
	for _, conflict := range []tree.Conflict{tree.Fail, tree.Replace, tree.Rename} {
		for _, f := range []wire.File{file("alias/f"), file("exit/f"), dir("alias/d/e"), link("alias/l", "x")} {
			if err := write(root, tree.Policy{Conflict: conflict}, f); !errors.Is(err, syscall.ENOTDIR) {
				t.Errorf("rule %d, %s: got %v, want ENOTDIR", conflict, f.Path, err)
			}
		}
	}
	w := &tree.Writer{Root: root}
	defer w.Close()
	if _, err := w.Move("old", "alias/f"); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("Move: got %v, want ENOTDIR", err)
	}
	if err := w.Append("shortcut", new(file("shortcut")), 0, nil); !errors.Is(err, fs.ErrInvalid) {
		t.Errorf("Append: got %v, want ErrInvalid", err)
	}
	if diff := cmp.Diff(want, describe(t, root)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestWriteAgainAfterFullDisk(t *testing.T) {
	root := newRoot(t)
	w := &tree.Writer{Root: root, Policy: tree.Policy{Conflict: tree.Rename}}
	defer w.Close()
	e, err := w.Add(new(file("f")), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Write(e, func(*os.File) error { return syscall.ENOSPC }); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	if err := w.WriteBytes(e, []byte("new")); err != nil || e.Name != "f" {
		t.Errorf("the second attempt is named %q, %v; want f", e.Name, err)
	}
}

func TestHardLinks(t *testing.T) {
	root := newRoot(t)
	a := file("a")
	b := file("b")
	smaller := file("c")
	a.Inode = 1
	b.Inode = 1
	smaller.Inode = 1
	smaller.Size = 2
	if err := write(root, tree.Policy{HardLinks: true}, a, b, smaller); err != nil {
		t.Fatal(err)
	}
	original, _ := root.Lstat("a")
	for name, want := range map[string]bool{"b": true, "c": false} {
		info, _ := root.Lstat(name)
		if got := os.SameFile(original, info); got != want {
			t.Errorf("%s is a link to a: got %v, want %v", name, got, want)
		}
	}
}
