package sitefiles_test

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

var names = []string{"a.fq", "b.fq", "c.txt", ".hidden.fq", "it's $(a) *.fq", "two\nlines|.fq", "sub/d.fq", "sub/deep/e.fq", "sub/.git/f.fq"}

// setUp returns a client for this machine, and a directory with a file for each of the names.
func setUp(t *testing.T) (sitefiles.Client, string) {
	skip.UnlessUnix(t, "the scripts need a POSIX shell")
	login, err := gat.NewSite(gat.SiteConfig{Name: "lab", URLs: []*url.URL{{Scheme: "local"}}, Backends: all.RegistryWith("")})
	must(t, err)
	t.Cleanup(func() { login.Close() })

	dir := t.TempDir()
	for _, name := range names {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
	}
	return func(q sitefiles.Query) (sitefiles.Reply, error) { return sitefiles.Answer(t.Context(), login, q) }, dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func at(path string) sites.Path { return sites.Path{Site: "lab", Path: path} }

func TestGlobMatchesLocalGlob(t *testing.T) {
	c, dir := setUp(t)
	for _, pattern := range []string{"*.fq", "?.*", "[^a].fq", "{a,c}.*", "**/*.fq", "*/*.fq", "{sub/d,a}.fq", ".h*", "a.fq", "sub", "none*", `it's $(a) \*.fq`} {
		want, err := doublestar.FilepathGlob(dir+"/"+pattern, doublestar.WithNoHidden())
		must(t, err)
		slices.Sort(want)
		if got, err := c.Glob(at(dir + "/" + pattern)); err != nil || !slices.Equal(got, want) {
			t.Errorf("Glob(%q) = %q, %v; want %q", pattern, got, err, want)
		}
	}
}

func TestCheckLink(t *testing.T) {
	c, dir := setUp(t)
	for name, target := range map[string]string{"down": "deep/e.fq", "up": "..", "out": dir + "/a.fq", "chain": "out"} {
		must(t, os.Symlink(target, dir+"/sub/"+name))
	}

	for name, want := range map[string]bool{"d.fq": true, "deep": true, "down": true, "up/": false, "out": false, "chain": false} {
		if err := c.CheckLink(at(dir + "/sub/" + name)); (err == nil) != want {
			t.Errorf("CheckLink(%s) = %v, want success: %v", name, err, want)
		}
	}
}

func TestStat(t *testing.T) {
	c, dir := setUp(t)
	paths := []string{dir + "/sub", "/"}
	for _, name := range names {
		paths = append(paths, dir+"/"+name)
	}
	must(t, os.Chtimes(paths[2], time.Time{}, time.Unix(1e9, 123456789)))

	files, err := c.Stat("lab", append([]string{dir + "/missing", "/dev/null"}, paths...))
	if err != nil || len(files) != len(paths) {
		t.Fatalf("got %d files, %v; want %d", len(files), err, len(paths))
	}
	for _, path := range slices.Delete(paths, 1, 2) {
		want, err := os.Stat(path)
		must(t, err)
		if got := files[path]; got.Size != want.Size() || !got.ModTime.Equal(want.ModTime()) || got.IsDir != want.IsDir() {
			t.Errorf("%q: got %d bytes at %v, want %d at %v", path, got.Size, got.ModTime, want.Size(), want.ModTime())
		}
	}

	if _, err := c.Check(at(dir + "/missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	must(t, os.Chmod(dir+"/a.fq", 0))
	if _, err := c.Check(at(dir + "/a.fq")); os.Getuid() != 0 && !errors.Is(err, fs.ErrPermission) {
		t.Errorf("an unreadable file: %v", err)
	}
}

func TestContents(t *testing.T) {
	c, dir := setUp(t)
	other := t.TempDir()
	dirs := []string{dir, dir + "/sub", other}
	before, err := c.Contents("lab", dirs, 100)
	must(t, err)
	if alone, err := c.Contents("lab", dirs[:1], 100); err != nil || alone[dir] != before[dir] {
		t.Errorf("the checksum depends on the other directories: got %v, %v; want %d", alone, err, before[dir])
	}

	must(t, os.WriteFile(dir+"/sub/deep/e.fq", []byte("edited"), 0o644))
	after, err := c.Contents("lab", dirs, 100)
	must(t, err)
	for _, d := range dirs {
		if changed := after[d] != before[d]; after[d] == 0 || changed != (d != other) {
			t.Errorf("%s: the checksum was %d, and is %d", d, before[d], after[d])
		}
	}

	if sums, err := c.Contents("lab", dirs, 5); sums != nil || err != nil {
		t.Errorf("above the limit: got %v, %v; want nil", sums, err)
	}
}

func TestRead(t *testing.T) {
	c, dir := setUp(t)
	if err := os.WriteFile(dir+"/lines", []byte("1\n2\n3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := c.Read(at(dir+"/lines"), 2); err != nil || string(data) != "1\n2\n" {
		t.Errorf("got %q and %v, want two lines", data, err)
	}
	if data, err := c.Read(at(dir+"/c.txt"), 1); err != nil || string(data) != "c.txt" {
		t.Errorf("got %q, %v", data, err)
	}
	for _, path := range []string{dir, dir + "/missing", "/dev/zero"} {
		if _, err := c.Read(at(path), 1); err == nil {
			t.Errorf("Read(%q) succeeded", path)
		}
	}
}

func TestCheckWritable(t *testing.T) {
	c, dir := setUp(t)
	for path, want := range map[string]sitefiles.DirState{
		dir:               sitefiles.DirUsed,
		t.TempDir() + "/": sitefiles.DirEmpty,
		dir + "/new/dir":  sitefiles.DirMissing,
		dir + "/a.fq":     sitefiles.DirUnknown,
		dir + "/a.fq/dir": sitefiles.DirUnknown,
	} {
		if got, err := c.CheckWritable(at(path)); got != want || (err != nil) != (want == sitefiles.DirUnknown) {
			t.Errorf("CheckWritable(%q) = %q, %v; want %q", path, got, err, want)
		}
	}
}

func TestHostileAnswer(t *testing.T) {
	for _, output := range []string{"x//\n", "81a4|1|1.0|/other//\n", "81a4|-1|1.0|/a//\n", "81a4|1|soon|/a//\n"} {
		c := sitefiles.Client(func(sitefiles.Query) (sitefiles.Reply, error) { return sitefiles.Reply{Output: []byte(output)}, nil })
		_, err := c.Stat("lab", []string{"/a"})
		if _, ok := errors.AsType[*sitefiles.SiteError](err); !ok {
			t.Errorf("answer %q: got %v, want a SiteError", output, err)
		}
	}
}
