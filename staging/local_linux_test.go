package staging_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Results on this machine are linked where that is safe, and are otherwise downloaded. The outcome is the same.
func TestLocalResults(t *testing.T) {
	src := t.TempDir()
	outside := t.TempDir()
	for _, name := range []string{"plain", "d/inner", "stdout", "shared", "shared-later", "attribute", "touched", "swapped"} {
		write(t, filepath.Join(src, name), []byte(name), 0o666)
	}
	write(t, src+"/empty", nil, 0o600)
	write(t, src+"/setuid", random(3<<20), 0o755)
	symlink(t, "/etc", src+"/leaves")
	must(t, os.Chmod(src+"/setuid", 0o777|os.ModeSetuid), os.Link(src+"/shared", outside+"/shared"))
	if n, _ := unix.Listxattr(src, nil); n > 0 {
		t.Skip("all files have extended attributes here, so none is linked")
	}
	attributeErr := unix.Setxattr(src+"/attribute", "user.test", []byte("1"), 0)

	found, err := staging.Collect(t.Context(), openRoot(t, src))
	must(t, err)
	store := openStore(t, 0) // serves the files as they are now
	must(t, store.Fetch(t.Context(), request(serving(t, found.Set), found.Set.Name())))
	secret := write(t, outside+"/secret", []byte("secrets"), 0o600)
	swapped, err := os.Stat(src + "/swapped")
	must(t, err, os.Chtimes(secret, time.Time{}, swapped.ModTime()), os.Remove(src+"/swapped"), os.Symlink(secret, src+"/swapped"))
	must(t, os.Link(src+"/shared-later", outside+"/shared-later"), os.Chtimes(src+"/touched", time.Time{}, time.Unix(1, 0)))

	fetch := func(local func() *os.Root) string {
		dir := t.TempDir()
		r := resultRequest(serving(t, store), found.Set.Name())
		r.Umask = disk.NewUmask(0o027)
		r.Local = local
		_, err := staging.NewResults(openRoot(t, dir)).Fetch(t.Context(), r, 0, 1)
		must(t, err)
		return dir + "/worker-0"
	}
	local := func() *os.Root { return openRoot(t, src) }
	downloaded := fetch(nil)
	linked := fetch(local)
	repeated := fetch(local)

	for _, dir := range []string{linked, repeated} {
		if d := cmp.Diff(tree(t, downloaded), tree(t, dir)); d != "" {
			t.Errorf("results (-downloaded +local):\n%s", d)
		}
	}
	for name, want := range map[string]bool{
		"plain": true, "d/inner": true, "stdout": true, "empty": true, "setuid": true,
		"shared": false, "shared-later": false, "touched": false, "swapped": false, "attribute": attributeErr != nil,
	} {
		original, err1 := os.Stat(filepath.Join(src, name))
		first, err2 := os.Stat(filepath.Join(linked, staging.ResultName(name)))
		second, err3 := os.Stat(filepath.Join(repeated, staging.ResultName(name)))
		must(t, errors.Join(err1, err2, err3))
		if got := os.SameFile(original, first); got != want || os.SameFile(first, second) {
			t.Errorf("%s: linked is %v, want %v; linked twice is %v", name, got, want, os.SameFile(first, second))
		}
		if first.Mode() != second.Mode() || !first.ModTime().Equal(second.ModTime()) {
			t.Errorf("%s has mode %v and time %v, but its copy has %v and %v", name, first.Mode(), first.ModTime(), second.Mode(), second.ModTime())
		}
	}
}
