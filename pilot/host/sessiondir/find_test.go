//go:build linux

package sessiondir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestScratchPlaces(t *testing.T) {
	t.Parallel()
	usual := []string{"/local", "/var/tmp", "/tmp", "/dev/shm"}
	for name, c := range map[string]struct {
		env  []string
		want []string
	}{
		"nothing set":             {nil, usual},
		"all set":                 {[]string{"TMPDIR", "/job/1/", "USER", "ann", "HOME", "/home/ann"}, []string{"/job/1", "/local", "/scratch/ann", "/var/tmp", "/tmp", "/dev/shm"}},
		"TMPDIR inside HOME":      {[]string{"TMPDIR", "/home/ann/tmp", "HOME", "/home/ann/"}, usual},
		"TMPDIR is HOME":          {[]string{"TMPDIR", "/home/ann", "HOME", "/home/ann"}, usual},
		"TMPDIR starts like HOME": {[]string{"TMPDIR", "/home/anna", "HOME", "/home/ann"}, append([]string{"/home/anna"}, usual...)},
		"TMPDIR of a PBS array":   {[]string{"TMPDIR", "/jobs/pbs.1[2].head"}, append([]string{"/jobs/pbs.1[2].head", "/jobs"}, usual...)},
		"HOME is /":               {[]string{"HOME", "/"}, usual},
		"HOME is /tmp":            {[]string{"HOME", "/tmp"}, []string{"/local", "/var/tmp", "/dev/shm"}},
		"relative":                {[]string{"TMPDIR", "tmp", "HOME", "x"}, usual},
		"USER contains a slash":   {[]string{"USER", "../etc"}, usual},
		"USER is ..":              {[]string{"USER", ".."}, usual},
	} {
		if d := cmp.Diff(c.want, ScratchPlaces(environOf(c.env...))); d != "" {
			t.Errorf("%s (-want +got):\n%s", name, d)
		}
	}
}

// FindBase skips unsuitable directories, reports each of them once, and removes the directories that it
// created in them.
func TestFindBase(t *testing.T) {
	t.Parallel()
	own := disk.BaseName(os.Getuid())
	dir := func() string { return t.TempDir() }
	file := filepath.Join(dir(), "file")
	makeFile(t, file)
	open := dir()
	if err := os.Chmod(open, 0o777); err != nil {
		t.Fatal(err)
	}
	bad := []struct{ dir, why string }{
		{"/no/such/dir", "/no/such/dir: " + unix.ENOENT.Error()},
		{file, file + ": "},
		{open, disk.CheckParent(open).Error()},
	}
	if os.Getuid() != 0 {
		closed := dir()
		if err := os.Chmod(closed, 0o500); err != nil {
			t.Fatal(err)
		}
		bad = append(bad, struct{ dir, why string }{closed, closed + ": "})
	}
	var mounted []string
	for name, flags := range map[string]struct {
		flags   uintptr
		options string
		why     string
	}{
		"noexec": {unix.MS_NOEXEC, "size=64m", "noexec"},
		"full":   {0, "size=1m", "1024 KiB"},
	} {
		at := dir()
		if err := unix.Mount("tmpfs", at, "tmpfs", flags.flags, flags.options); err != nil {
			t.Logf("skipping the case %s: this user cannot mount: %v", name, err)
			continue
		}
		t.Cleanup(func() { unix.Unmount(at, unix.MNT_DETACH) })
		mounted = append(mounted, at)
		bad = append(bad, struct{ dir, why string }{at, filepath.Join(at, own) + ": "}, struct{ dir, why string }{at, flags.why})
	}
	var places []string
	for _, b := range bad {
		places = append(places, b.dir, b.dir)
	}
	_, err := FindBase(t.Context(), places)
	if err == nil {
		t.Fatal("FindBase succeeded, want an error")
	}
	host, _ := os.Hostname()
	if !strings.Contains(err.Error(), host) {
		t.Errorf("the error does not name the host %s: %v", host, err)
	}
	for _, b := range bad {
		if n := strings.Count(err.Error(), b.why); n != 1 {
			t.Errorf("the error has %d occurrences of %q, want 1: %v", n, b.why, err)
		}
	}
	good := dir()
	base, err := FindBase(t.Context(), append(places, good, dir()))
	if err != nil || base != filepath.Join(good, own) {
		t.Errorf("FindBase = %q, %v; want a directory in %s", base, err, good)
	}
	if left := namesIn(t, base); len(left) > 0 {
		t.Errorf("FindBase left the files %q", left)
	}
	for _, at := range mounted {
		if left := namesIn(t, at); len(left) > 0 {
			t.Errorf("FindBase left the files %q in %s", left, at)
		}
	}
}

func environOf(kv ...string) func(string) string {
	return func(name string) string {
		for i := 0; i < len(kv); i += 2 {
			if kv[i] == name {
				return kv[i+1]
			}
		}
		return ""
	}
}
