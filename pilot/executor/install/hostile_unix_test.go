//go:build unix

package install_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

// An absolute link in an image refers to the image's own file, never to the host's.
func TestPlatformOfFollowsLinksInside(t *testing.T) {
	skip.UnlessLinux(t, "the test uses images")
	libc := func(name, version string) []imagetest.Member {
		return []imagetest.Member{imagetest.File(name, "GNU C Library stable release version "+version+".\n")}
	}
	host := imagetest.WriteDir(t, libc("libc.so.6", "2.98"))
	root := imagetest.WriteDir(t, libc(host+"/libc.so.6", "2.99"))
	if err := errors.Join(os.Symlink(host, root+"/lib64"), syscall.Mkfifo(root+"/lib", 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := install.PlatformOf(root); !strings.HasPrefix(got, "manylinux_2_99_") {
		t.Errorf("got %s, want the image's glibc 2.99", got)
	}
}

func FuzzReadRecipe(f *testing.F) {
	f.Add([]byte(`{"steps": [{"argv": ["tar", "{tree}"], "env": ["A=b"]}], "env": ["PATH?={PATH}:x"], "links": {"a/b": "{tree}"}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := install.ReadRecipe(data)
		if err != nil {
			return
		}
		for _, s := range r.Steps {
			if len(s.Argv) == 0 {
				t.Error("a step has no command")
			}
		}
		for name := range r.Links {
			if at := filepath.Join("/work", name); !strings.HasPrefix(at, "/work/") {
				t.Errorf("the link %q is at %s, which is not in the working directory", name, at)
			}
		}
		install.Environ([]string{"PATH=/bin"}, r.Env[:min(len(r.Env), 4)])
	})
}
