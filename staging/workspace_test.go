package staging_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/staging"
)

// workspace returns a workspace with the files of the directory src, and its path.
func workspace(t testing.TB, src string) (*staging.Workspace, string) {
	t.Helper()
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{HardLinks: true})
	if err != nil {
		t.Fatal(err)
	}
	store := openStore(t, 0)
	if err := store.Fetch(t.Context(), request(serving(t, set), set.Name())); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "slot")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := staging.Materialize(t.Context(), set.Name(), store, openRoot(t, dir)); err != nil {
		t.Fatal(err)
	}
	w, err := staging.NewWorkspace(t.Context(), dir, nil, set.Name(), store)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return w, dir
}

// contents returns the entries below a directory, with the content of each file and the target of each
// link.
func contents(t testing.TB, dir string) map[string]string {
	t.Helper()
	list := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, _ := filepath.Rel(dir, path)
		switch {
		case d.IsDir():
			list[name] = "directory"
		case d.Type()&os.ModeSymlink != 0:
			list[name], err = os.Readlink(path)
		default:
			var text []byte
			text, err = os.ReadFile(path)
			list[name] = string(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Each program finds the original inputs in the workspace, and its output files are moved elsewhere.
func TestWorkspace(t *testing.T) {
	src := t.TempDir()
	write(t, src+"/a", []byte("a"), 0o644)
	write(t, src+"/d/b", []byte("b"), 0o600)
	write(t, src+"/d/e/c", []byte("c"), 0o755)
	write(t, src+"/z", []byte("z"), 0o644)
	symlink(t, "a", src+"/link")
	want := contents(t, src)
	w, dir := workspace(t, src)
	at := func(name string) string { return filepath.Join(dir, name) }
	do := func(errs ...error) {
		t.Helper()
		for _, err := range errs {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, tt := range []struct {
		name    string
		program func()
		left    map[string]string
	}{
		{"nothing", func() {}, map[string]string{}},
		{"made", func() { write(t, at("d/new/x"), []byte("x"), 0o600); write(t, at("stdout"), []byte("mine"), 0o600) },
			map[string]string{"d": "directory", "d/new": "directory", "d/new/x": "x", "stdout": "theirs", "stdout.file": "mine"}},
		{"changed", func() { write(t, at("d/e/c"), []byte("C"), 0o755); do(os.Chmod(at("a"), 0o400)) },
			map[string]string{"a": "a", "d": "directory", "d/e": "directory", "d/e/c": "C"}},
		{"removed", func() { do(os.RemoveAll(at("d")), os.Remove(at("link"))) }, map[string]string{}},
		{"replaced", func() {
			do(os.RemoveAll(at("d")), os.Remove(at("a")), os.Symlink("/etc", at("d")), os.Mkdir(at("a"), 0o500))
		}, map[string]string{"a": "directory", "d": "/etc"}},
		{"permissions removed", func() { do(os.Chmod(at("d/e"), 0), os.Chmod(at("d"), 0o400)) }, map[string]string{}},
		{"directory recreated", func() { do(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); write(t, at("y"), nil, 0o600) }, map[string]string{"y": ""}},
		{"nothing again", func() {}, map[string]string{}},
	} {
		to := t.TempDir()
		if tt.name == "made" {
			write(t, to+"/stdout", []byte("theirs"), 0o600)
		}
		tt.program()
		if _, err := w.Reset(t.Context(), to); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		if d := cmp.Diff(want, contents(t, dir)); d != "" {
			t.Fatalf("%s: workspace after Reset (-want +got):\n%s", tt.name, d)
		}
		left := contents(t, to)
		delete(left, staging.ChangesName) // see TestChanges
		if d := cmp.Diff(tt.left, left); d != "" {
			t.Errorf("%s: results (-want +got):\n%s", tt.name, d)
		}
	}
	if info, err := os.Stat(at("a")); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("a has mode %v, want 0644; error %v", info.Mode(), err)
	}
}

// BenchmarkWorkspace resets a workspace of 5,000 files after a program has created one file, and
// optionally changed another.
func BenchmarkWorkspace(b *testing.B) {
	src := b.TempDir()
	for i := range 5000 {
		write(b, fmt.Sprintf("%s/d%d/f%d", src, i%50, i), random(3000), 0o644)
	}
	w, dir := workspace(b, src)
	for _, change := range []bool{false, true} {
		b.Run(fmt.Sprintf("change=%t", change), func(b *testing.B) {
			to := b.TempDir()
			for i := 0; b.Loop(); i++ {
				write(b, dir+"/d7/new", nil, 0o600)
				if change {
					write(b, dir+"/d7/f7", nil, 0o600)
				}
				results := fmt.Sprintf("%s/%d", to, i)
				if err := os.Mkdir(results, 0o700); err != nil {
					b.Fatal(err)
				}
				if _, err := w.Reset(b.Context(), results); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkEmptyWorkspace resets a workspace without inputs after a program has created no file, or one.
func BenchmarkEmptyWorkspace(b *testing.B) {
	w, dir := workspace(b, b.TempDir())
	for _, create := range []bool{false, true} {
		b.Run(fmt.Sprintf("create=%t", create), func(b *testing.B) {
			to := b.TempDir()
			for b.Loop() {
				if create {
					write(b, dir+"/new", nil, 0o600)
				}
				if _, err := w.Reset(b.Context(), to); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
