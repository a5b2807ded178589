//go:build unix

package disk_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// CheckParent and the shell function gat_open reject the same paths, for the same reasons.
func TestParentsInGoAndShell(t *testing.T) {
	t.Parallel()
	// These patterns follow the unsafe path in an error. The first requires the owner's ID, the second the mode.
	const (
		foreign = `[: ].*\b12345\b`
		open    = `[: ].*(0777|rwxrwxrwx)`
	)
	for _, c := range []struct{ name, setup, path, want string }{
		{"own", "mkdir -p 'a b/c'", "a b/c", ""},
		{"own links", "mkdir -p a/b; ln -s a rel; ln -s \"$PWD/rel/b\" abs", "abs/../b/", ""},
		{"world-writable parent", "mkdir -p a/b; chmod 777 a", "a/b", "/a" + open},
		{"link in a world-writable directory", "mkdir -m777 a; mkdir b; ln -s ../b a/link", "a/link", "/a" + open},
		{"link through a world-writable directory", "mkdir -m777 a; mkdir b; ln -s ../b a/link; ln -s a/link first", "first", "/a" + open},
		{"link into a world-writable directory", "mkdir -p a/b; chmod 777 a; ln -s a/b link", "link", "/a" + open},
		{"loop", "ln -s loop loop", "loop", `/loop\b`},
		{"foreign and sticky", "mkdir -m1777 a; chown 12345 a", "a", "/a" + foreign},
		{"foreign parent", "mkdir -p a/b/c; chown 12345 a", "a/b/c", "/a" + foreign},
		{"foreign link", "mkdir -m1777 a; mkdir b; ln -s ../b a/link; chown -h 12345 a/link", "a/link", "/a/link" + foreign},
		{"own link to a foreign directory", "mkdir -p a/b; chown 12345 a; ln -s a/b link", "link", "/a" + foreign},
	} {
		t.Run(c.name, func(t *testing.T) {
			if strings.Contains(c.setup, "chown") && os.Getuid() != 0 {
				t.Skip("only root can change the owner of a file")
			}
			dir := t.TempDir()
			path := dir + "/" + c.path
			sh := exec.CommandContext(t.Context(), "/bin/sh", "-euc", gat.ScratchScript+"umask 022; "+c.setup+`; gat_open "$0"`, path)
			sh.Dir = dir
			out, err := sh.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			results := map[string]string{"gat_open": string(out), "CheckParent": ""}
			if err := disk.CheckParent(path); err != nil {
				results["CheckParent"] = err.Error()
			}
			for by, got := range results {
				if (got == "") != (c.want == "") || !regexp.MustCompile(c.want).MatchString(got) {
					t.Errorf("%s of %s after %q: got %q, want a match of %q", by, c.path, c.setup, got, c.want)
				}
			}
		})
	}
}
