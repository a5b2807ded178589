package quota_test

import (
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/quota"
)

func TestFiles(t *testing.T) {
	const size = 1 << 20
	data := make([]byte, size)
	rand.Read(data) // the file system may compress
	for _, test := range []struct {
		name     string
		resource quota.Resource
		min, max int64
		create   func(t *testing.T, dir string) error
	}{
		{"links", quota.Disk, size, 2*size - 1, func(_ *testing.T, dir string) error {
			return errors.Join(os.WriteFile(dir+"/a", data, 0o600), os.Link(dir+"/a", dir+"/b"), os.Symlink("/usr", dir+"/c"))
		}},
		{"empty files", quota.Disk, size, 2 * size, func(_ *testing.T, dir string) (err error) {
			for i := range 256 {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600))
			}
			return err
		}},
		{"deleted file", quota.Disk, size, wire.MaxBytes, func(t *testing.T, dir string) error {
			f, err := os.Create(dir + "/a")
			if err != nil {
				return err
			}
			t.Cleanup(func() { f.Close() })
			_, err = f.Write(data)
			return errors.Join(err, os.Remove(f.Name()))
		}},
		{"deep directory", quota.Unreadable, 1, 1, func(_ *testing.T, dir string) error {
			return os.MkdirAll(dir+strings.Repeat("/a", 300), 0o700)
		}},
		{"closed directory", quota.Unreadable, 1, 1, func(t *testing.T, dir string) error {
			if os.Geteuid() == 0 {
				t.Skip("root can read any directory")
			}
			return os.Mkdir(dir+"/a", 0o300)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			root := t.TempDir()
			dir := filepath.Join(root, "job")
			if err := errors.Join(os.Mkdir(dir, 0o700), test.create(t, dir)); err != nil {
				t.Fatal(err)
			}
			var processes map[int]wire.JobID
			if test.name == "deleted file" { // the test's own output may be such a file
				processes = map[int]wire.JobID{os.Getpid(): small}
			}
			got := new(quota.Scanner).Files(time.Now(), root, map[string]wire.JobID{dir: small}, processes).Of(small, test.resource)
			if got < test.min || got > test.max {
				t.Errorf("the job uses %d, want %d to %d", got, test.min, test.max)
			}
		})
	}
}

// A process counts as unreadable only if it stays so, because every program in a sandbox is unreadable while it starts.
func TestUnreadableProcess(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root can read any process")
	}
	cat, err := os.ReadFile("/bin/cat")
	if err != nil {
		t.Skip(err)
	}
	root := t.TempDir()
	cmd := exec.Command(filepath.Join(root, "cat")) // a program without read permission is not dumpable
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, os.WriteFile(cmd.Path, cat, 0o100), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = stdin.Close()
		_ = cmd.Wait()
	}()

	_, inErr = stdin.Write([]byte{0})
	_, outErr = stdout.Read([]byte{0}) // the exec is complete
	if err := errors.Join(inErr, outErr); err != nil {
		t.Fatal(err)
	}

	var scanner quota.Scanner
	began := time.Now()
	for seconds, want := range []int64{0, 0, 0, 1, 1} {
		usage := scanner.Files(began.Add(time.Duration(seconds)*time.Second), root, nil, map[int]wire.JobID{cmd.Process.Pid: small})
		if got := usage.Of(small, quota.Unreadable); got != want {
			t.Errorf("after %d s, %d processes count as unreadable, want %d", seconds, got, want)
		}
	}
}

func TestProcesses(t *testing.T) {
	const size = 32 << 20
	self := map[int]wire.JobID{os.Getpid(): small}
	for _, flags := range []int{unix.MAP_PRIVATE, unix.MAP_SHARED} {
		before := quota.Processes(self, 0).Of(small, quota.Memory)
		memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, flags|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
		if err != nil {
			t.Fatal(err)
		}
		for _, limit := range []int64{0, wire.MaxBytes} {
			usage := quota.Processes(self, limit)
			if grown := usage.Of(small, quota.Memory) - before; grown < size/2 || usage.Of(small, quota.Threads) < 2 {
				t.Errorf("flags %#x, limit %d: %d bytes more are in use, of %v; want %d", flags, limit, grown, usage[small], size)
			}
		}
		if err := unix.Munmap(memory); err != nil {
			t.Fatal(err)
		}
	}
}
