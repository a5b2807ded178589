package enter_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

func TestMain(m *testing.M) {
	if enter.IsProgram(os.Args[0]) {
		os.Exit(enter.Main(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "guard" {
		os.Exit(process.GuardMain(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func needNamespaces(t *testing.T) {
	t.Helper()
	if exec.CommandContext(t.Context(), "unshare", "-rm", "mount", "-t", "tmpfs", "none", "/tmp").Run() != nil {
		t.Skip("needs user namespaces")
	}
}

func command(t *testing.T, s enter.Spec, argv ...string) *exec.Cmd {
	argv = s.Command(argv)
	return exec.CommandContext(t.Context(), argv[0], argv[1:]...)
}

func TestCommand(t *testing.T) {
	self := enter.Spec{}.Program()
	namespaces := &enter.Namespaces{Proc: "/proc/7", Kinds: []string{"user", "net", "uts"}, NSEnter: "nsenter", Program: "/proc/7/exe"}
	const nsenter = "nsenter --user=/proc/7/ns/user --net=/proc/7/ns/net --uts=/proc/7/ns/uts --preserve-credentials --no-fork -- "
	binds := []mountns.Bind{{Path: "/a", Real: "/b"}}
	for _, test := range []struct {
		spec enter.Spec
		want string
	}{
		{enter.Spec{}, "app"},
		{enter.Spec{Shielded: true}, "app"},
		{enter.Spec{Namespaces: namespaces, Shielded: true}, nsenter + "app"},
		{enter.Spec{Binds: binds, NetworkFilter: "@s", Shielded: true}, self + " enter REQUEST -- app"},
		{enter.Spec{Namespaces: namespaces, Binds: binds}, nsenter + "/proc/7/exe enter REQUEST -- app"},
	} {
		argv := test.spec.Command([]string{"app"})
		if i := slices.Index(argv, enter.Subcommand); i >= 0 {
			argv[i+1] = "REQUEST"
		}
		if got := strings.Join(argv, " "); got != test.want {
			t.Errorf("%+v:\n got %s\nwant %s", test.spec, got, test.want)
		}
		if got, want := test.spec.Empty(), test.want == "app"; got != want {
			t.Errorf("%+v: Empty() = %v, want %v", test.spec, got, want)
		}
	}
}

func TestBinds(t *testing.T) {
	needNamespaces(t)
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/neighbour", []byte("kept\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{t.TempDir(), dir + "/not/there", "/not-there/at/all"} {
		b := mountns.Bind{Path: path, Real: t.TempDir()}
		spec := enter.Spec{Binds: []mountns.Bind{b, {Path: "/second", Real: dir}}}
		out, err := command(t, spec, "sh", "-c", `cd "$1"; pwd -P; cat "$0/neighbour" /second/neighbour; : >made`, dir, path).CombinedOutput()
		if err != nil || string(out) != path+"\nkept\nkept\n" {
			t.Errorf("%s: %v: %s", path, err, out)
		}
		if _, err := os.Stat(b.Real + "/made"); err != nil {
			t.Errorf("%s: the file is not in the real directory: %v", path, err)
		}
		if b.InEffect() {
			t.Errorf("%s: the mount is visible on the host", path)
		}
	}
	if enter.CheckBinds(t.Context(), mountns.Bind{Path: dir, Real: dir + "/none"}) == nil {
		t.Error("CheckBinds accepts a directory that does not exist")
	}
}

// The program must never run with only a part of its Spec.
func TestFailureStartsNothing(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "ran")
	for _, spec := range []enter.Spec{
		{Binds: []mountns.Bind{{Path: t.TempDir(), Real: "/no/such/directory"}}},
		{NetworkFilter: "@nobody-listens-here"},
	} {
		if err := spec.Try(t.Context(), "touch", marker); err == nil {
			t.Errorf("%+v: no error", spec)
		}
		if _, err := os.Stat(marker); err == nil {
			t.Fatalf("%+v: the program ran", spec)
		}
	}
}
