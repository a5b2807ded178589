package disk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// Environment variables that select the role of the test binary.
const (
	insideVar = "ZORILLA_TEST_INSIDE" // the tests are running in their own mount namespace
	removeVar = "ZORILLA_TEST_REMOVE" // remove a path, using the method of detecting mounts that has this number
)

func TestMain(m *testing.M) {
	if method, err := strconv.Atoi(os.Getenv(removeVar)); err == nil {
		path := os.Args[1]
		dir, err := os.Open(filepath.Dir(path))
		if err == nil {
			err = removeIn(dir, filepath.Base(path), mountDetector(method))
		}
		if err != nil {
			fmt.Println(err)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// removers returns a command for each implementation of directory removal. Each command prints the paths
// that it could not remove.
func removers(t *testing.T) map[string]func(path string) *exec.Cmd {
	self := filepath.Join(t.TempDir(), "remove") // a copy, because other users may lack access to the test binary
	os.Chmod(filepath.Dir(filepath.Dir(self)), 0o755)
	program, err := os.ReadFile("/proc/self/exe")
	if err == nil {
		err = gattest.WriteProgram(self, program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := map[string]func(string) *exec.Cmd{
		"sh": func(path string) *exec.Cmd {
			return exec.Command("/bin/sh", "-c", gat.RemoveScript+`gat_remove "$1"`, "sh", path)
		},
	}
	for method, name := range map[mountDetector]string{byOpenat2: "opening", byMountID: "number", byMountinfo: "list"} {
		m[name] = func(path string) *exec.Cmd {
			cmd := exec.Command(self, path)
			cmd.Env = append(os.Environ(), removeVar+"="+strconv.Itoa(int(method)))
			return cmd
		}
	}
	return m
}

// inMountNamespace reports whether this process has its own mount namespace. If not, it runs the test in a child
// process that has one.
func inMountNamespace(t *testing.T) bool {
	if os.Getenv(insideVar) != "" {
		syscall.Umask(0o022) // another user must be able to enter the test's directories
		return true
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), insideVar+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, os.ErrPermission) { // the child did not start
		t.Skip("needs CAP_SYS_ADMIN to mount file systems")
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// A fixture is a test directory that contains "tree", which is to be removed, and "archive", which must
// survive. The archive contains a file, and a mount with a second file.
type fixture struct {
	*testing.T
	dir string
}

func (s fixture) path(name string) string { return filepath.Join(s.dir, name) }

func (s fixture) mkdir(name string) string {
	s.Helper()
	if err := os.MkdirAll(s.path(name), 0o755); err != nil {
		s.Fatal(err)
	}
	return s.path(name)
}

func (s fixture) write(name string) {
	s.Helper()
	s.mkdir(filepath.Dir(name))
	if err := os.WriteFile(s.path(name), []byte("years of work"), 0o644); err != nil {
		s.Fatal(err)
	}
}

func (s fixture) mount(from, to, kind string, flags uintptr, data string) {
	s.Helper()
	if err := unix.Mount(from, s.path(to), kind, flags, data); err != nil {
		s.Fatalf("mount %s: %v", to, err)
	}
}

// bind creates a directory and recursively bind-mounts the archive on it.
func (s fixture) bind(name string) {
	s.Helper()
	s.mkdir(name)
	s.mount(s.path("archive"), name, "", unix.MS_BIND|unix.MS_REC, "")
}

// fuse mounts a FUSE file system whose server has exited or never answers.
func (s fixture) fuse(name string, dead bool) {
	s.Helper()
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		s.Skipf("FUSE is not available: %v", err)
	}
	s.mkdir(name)
	s.mount("test", name, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd))
	if dead {
		unix.Close(fd)
	} else {
		s.Cleanup(func() { unix.Close(fd) })
	}
}

// Removing a directory never removes files from a file system that is mounted in it.
func TestRemoveMounted(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	cases := map[string]struct {
		make func(s fixture)
		as   uint32 // ID of the user who removes the tree
		left string // path that must be reported as not removed
	}{
		"directory": {make: func(s fixture) { s.bind("tree/data"); s.write("tree/more") }},
		"names": {make: func(s fixture) {
			for _, n := range []string{"a b", "a\\040b", "a%sb", "tab\there", "*", "-rf", ".hidden", "..two", "a'b\"c"} {
				s.bind("tree/" + n)
				s.write("tree/x" + n)
			}
		}},
		"newline": {make: func(s fixture) { s.bind("tree/a\nb") }},
		"file": {make: func(s fixture) {
			s.write("tree/file")
			s.mount(s.path("archive/file"), "tree/file", "", unix.MS_BIND, "")
		}},
		"the tree itself":            {make: func(s fixture) { s.bind("tree") }},
		"stacked mounts":             {make: func(s fixture) { s.bind("tree/data"); s.bind("tree/data"); s.bind("tree/data b"); s.bind("tree/data") }},
		"behind a link":              {make: func(s fixture) { s.mkdir("tree"); os.Symlink(s.path("archive"), s.path("tree/link")) }},
		"in an unreadable directory": {make: func(s fixture) { s.bind("tree/closed/data"); os.Chmod(s.path("tree/closed"), 0) }},
		"dead server":                {make: func(s fixture) { s.fuse("tree/data", true); s.write("tree/more") }},
		"unresponsive server":        {make: func(s fixture) { s.fuse("tree/data", false); s.write("tree/more") }},
		"no permission to unmount":   {make: func(s fixture) { s.bind("tree/a/data"); s.write("tree/b") }, as: 65534, left: "tree/a/data"},
		"file owned by root":         {make: func(s fixture) { s.write("tree/a/file"); s.write("tree/b") }, as: 65534, left: "tree/a/file"},
	}
	for method, remove := range removers(t) {
		for name, c := range cases {
			t.Run(method+"/"+name, func(t *testing.T) {
				if method == "sh" && name == "newline" {
					c.left = "/tree" // the script's list of mounts cannot represent a newline
				}
				s := fixture{t, t.TempDir()}
				os.Chmod(filepath.Dir(s.dir), 0o755)
				s.write("archive/file")
				s.mkdir("archive/inner")
				// Use shared mount propagation, as systemd does, so that mount events reach all bind
				// mounts.
				s.mount("test", "archive", "tmpfs", 0, "")
				s.mount("", "archive", "", unix.MS_SHARED, "")
				s.write("archive/file")
				s.mkdir("archive/inner")
				s.mount("test", "archive/inner", "tmpfs", 0, "")
				s.write("archive/inner/file")
				t.Cleanup(func() {
					for unix.Unmount(s.path("archive"), unix.MNT_DETACH) == nil {
					}
					(&remover{mounts: newMountDetector()}).remove(unix.AT_FDCWD, s.path("tree"), "", 0)
				})
				c.make(s)
				cmd := remove(s.path("tree"))
				if c.as != 0 {
					for _, d := range []string{"", "tree", "tree/b"} {
						os.Chown(s.path(d), int(c.as), int(c.as))
					}
					cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: c.as, Gid: c.as}}
				}
				out := run(t, cmd)
				for _, f := range []string{"archive/file", "archive/inner/file"} {
					if b, err := os.ReadFile(s.path(f)); string(b) != "years of work" {
						t.Errorf("%s now contains %q, error %v", f, b, err)
					}
				}
				if _, err := os.Lstat(s.path("tree/b")); err == nil {
					t.Error("tree/b was not removed")
				}
				_, err := os.Lstat(s.path("tree"))
				if c.left != "" {
					if err != nil || !strings.Contains(out, c.left) {
						t.Errorf("output is %q, want it to contain %q; Lstat of the tree: %v", out, c.left, err)
					}
				} else if err == nil || out != "" {
					list, _ := os.ReadFile("/proc/self/mountinfo")
					t.Errorf("the tree still exists or the remover complained; output %q\n%s", out, list)
				}
			})
		}
	}
}

// run returns the output of a command. It kills the command after one minute.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(time.Minute, func() { cmd.Process.Kill() })
	defer timer.Stop()
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v: %s", err, out.String())
	}
	return out.String()
}

func TestRemoveExceptMounts(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	s := fixture{t, t.TempDir()}
	s.write("archive/file")
	s.write("tree/more")
	s.bind("tree/data")
	defer unix.Unmount(s.path("tree/data"), unix.MNT_DETACH)

	if err := RemoveExceptMounts(s.path("tree")); !errors.Is(err, ErrMounted) {
		t.Errorf("got %v, want ErrMounted", err)
	}
	if _, err := os.Stat(s.path("tree/data/file")); err != nil {
		t.Errorf("the file system was unmounted or emptied: %v", err)
	}
	if _, err := os.Stat(s.path("tree/more")); err == nil {
		t.Error("the file beside the mount was not removed")
	}
}
