package enter

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A sandbox hides the sockets in its read-only mounts, however they were named.
func TestHideSockets(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "z") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	dir = realPath(dir)
	t.Chdir(dir)

	for _, name := range []string{dir + "/a b/absolute", "relative/socket", dir + "/renamed/old", dir + "/writable/socket"} {
		if err := os.Mkdir(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("unix", name)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
	}
	if err := os.Rename("renamed/old", "renamed/new"); err != nil {
		t.Fatal(err)
	}

	s := Spec{
		Sandbox: wire.SandboxFull,
		System:  []mountns.Bind{{Path: dir, Real: dir, ReadOnly: true}},
		Mounts:  []mountns.Bind{{Path: "/data", Real: dir + "/writable"}},
	}
	s.HideSockets()
	if want := []string{dir + "/a b/absolute", dir + "/relative/socket", dir + "/renamed/new"}; !slices.Equal(s.Hidden, want) {
		t.Errorf("got %q, want %q", s.Hidden, want)
	}
}
