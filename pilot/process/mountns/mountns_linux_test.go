package mountns

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

func TestMain(m *testing.M) {
	if os.Args[0] == Name {
		os.Exit(Main(os.Args))
	}
	os.Exit(m.Run())
}

func TestWrap(t *testing.T) {
	if exec.CommandContext(t.Context(), "unshare", "-rm", "mount", "-t", "tmpfs", "none", "/tmp").Run() != nil {
		t.Skip("needs user namespaces")
	}
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/neighbour", []byte("kept\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{t.TempDir(), dir + "/not/there", "/not-there/at/all"} {
		b := Bind{path, t.TempDir()}
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `pwd -P; cat "$0/neighbour" /second/neighbour; : >made`, dir)
		cmd.Dir = path
		Wrap(cmd, b, Bind{"/second", dir})
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != path+"\nkept\nkept\n" {
			t.Errorf("%s: %v: %s", path, err, out)
		}
		if _, err := os.Stat(b.Real + "/made"); err != nil || b.Holds() {
			t.Errorf("%s: the file is not in the directory, or the host has changed: %v", path, err)
		}
	}
	if Check(t.Context(), Bind{dir, dir + "/none"}) == nil {
		t.Error("a bind of nothing passes")
	}
}

func TestLink(t *testing.T) {
	dir := t.TempDir()
	os.Chmod(dir, 0o700)
	b := Bind{filepath.Join(dir, "a/b/c"), t.TempDir()}
	remove, err := Link(b)
	if err != nil || !b.Holds() {
		t.Fatalf("no link: %v", err)
	}
	remove()
	os.Chmod(dir, 0o777)
	if _, err := Link(b); err == nil {
		t.Error("a link is made where others can replace it")
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestManyHomes(t *testing.T) {
	dir := t.TempDir()
	for i := range maxEntries + 1 {
		os.Mkdir(filepath.Join(dir, strconv.Itoa(i)), 0o700)
	}
	t.Setenv("HOME", dir+"/7")
	if got := entriesOf(dir); len(got) != 1 || got[0].Name() != "7" {
		t.Errorf("%d entries are kept, want the user's own", len(got))
	}
}
