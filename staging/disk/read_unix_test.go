//go:build unix

package disk_test

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestReadSmallFile(t *testing.T) {
	dir := t.TempDir()
	outside := t.TempDir()
	err := errors.Join(
		os.WriteFile(dir+"/small", []byte("text"), 0o600),
		os.WriteFile(outside+"/secret", []byte("text"), 0o600),
		os.WriteFile(dir+"/large", nil, 0o600),
		os.Truncate(dir+"/large", 4<<20+1),
		os.Symlink(outside+"/secret", dir+"/link"),
		syscall.Mkfifo(dir+"/pipe", 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := disk.ReadSmallFile(dir, "small"); string(got) != "text" {
		t.Errorf("got %q and error %v, want the file's content", got, err)
	}
	for _, name := range []string{"large", "link", "pipe", "."} {
		if _, err := disk.ReadSmallFile(dir, name); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

func TestOpenRegular(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.WriteFile(dir+"/file", nil, 0o600),
		os.Symlink("file", dir+"/link"),
		os.Symlink("/dev/zero", dir+"/device"),
		syscall.Mkfifo(dir+"/pipe", 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"file": true, "link": true, "device": false, "pipe": false, ".": false} {
		f, err := disk.OpenRegular(dir + "/" + name)
		if (err == nil) != want {
			t.Errorf("%s: got the error %v, want success %v", name, err, want)
		}
		f.Close()
	}
}

// A task can replace the directory of its inputs by a named pipe. Opening that would wait for a writer.
func TestRemoveBelowNamedPipe(t *testing.T) {
	pipe := t.TempDir() + "/pipe"
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := disk.Remove(pipe + "/file"); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("got %v, want ENOTDIR", err)
	}
}

// A job can replace any directory in its tree by a link or a named pipe.
func TestReplacedDirectories(t *testing.T) {
	dir := t.TempDir()
	outside := t.TempDir()
	err := errors.Join(
		os.WriteFile(outside+"/file", []byte("private"), 0o600),
		os.WriteFile(dir+"/own", nil, 0o600),
		os.Symlink(outside, dir+"/link"),
		syscall.Mkfifo(dir+"/pipe", 0o600))
	root, rootErr := disk.OpenRoot(dir)
	if err := errors.Join(err, rootErr); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	mover := disk.Mover{From: root, To: root}
	defer mover.Close()

	for _, name := range []string{"link", "pipe"} {
		_, rootErr := disk.OpenRoot(dir + "/" + name)
		_, dirErr := disk.OpenDir(root, name)
		_, listErr := fs.ReadDir(disk.FS{Dir: root}, name)
		_, readErr := disk.ReadSmallFile(dir+"/"+name, "file")
		for call, err := range map[string]error{
			"OpenRoot":       rootErr,
			"OpenDir":        dirErr,
			"ReadDir":        listErr,
			"ReadSmallFile":  readErr,
			"WriteSmallFile": disk.WriteSmallFile(dir+"/"+name, "file", nil),
			"Move from":      mover.Move(name+"/file", "stolen"),
			"Move to":        mover.Move("own", name+"/file"),
		} {
			if err == nil {
				t.Errorf("%s accepts a %s", call, name)
			}
		}
		disk.RemoveBelow(root, name+"/file")
	}
	if got, err := os.ReadFile(outside + "/file"); string(got) != "private" {
		t.Errorf("the file outside has the content %q, error %v", got, err)
	}
}
