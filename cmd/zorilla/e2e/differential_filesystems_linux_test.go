package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// A fileSystem is a kind of file system that clusters or workstations have.
type fileSystem struct {
	name     string
	packages []string
	mount    string // a shell script that mounts it on the directory "mnt"
	noFlock  bool
}

var fileSystems = []fileSystem{
	// Small inodes have times in whole seconds, as Lustre does.
	{name: "seconds", packages: []string{"e2fsprogs"}, mount: onImage("mkfs.ext4 -I 128")},
	{name: "xfs", packages: []string{"xfsprogs"}, mount: onImage("mkfs.xfs -m reflink=1")},
	{name: "btrfs", packages: []string{"btrfs-progs"}, mount: onImage("mkfs.btrfs")},
	// FUSE stands in for NFS, whose client many test machines lack. It too renames a file that is removed
	// while it is open. With caches, bindfs would not show a write through one hard link under the other.
	{name: "fuse", packages: []string{"bindfs"}, mount: "mkdir files && bindfs -o attr_timeout=0 files mnt"},
	{name: "noflock", packages: []string{"e2fsprogs"}, mount: onImage("mkfs.ext4 -I 128"), noFlock: true},
}

func onImage(mkfs string) string {
	return "truncate -s 2G image && " + mkfs + " image && mount -o loop image mnt"
}

// TestDifferentialFileSystems is [TestDifferential] with the project, the state and the scratch directory on
// other file systems. It divides the seeds among them.
func TestDifferentialFileSystems(t *testing.T) {
	long.Require(t)
	first, last := seedRange(t)
	count := last - first + 1
	share := (count-1)/uint64(len(fileSystems)) + 1

	for i, kind := range fileSystems {
		t.Run(kind.name, func(t *testing.T) {
			testbed.Require(t, kind.packages...)
			setup := labSetup{home: kind.mountForTest(t), site: "url = 'local:'"}
			if kind.noFlock {
				setup.prefix = testbed.WithoutFlock()
			}
			from := first + uint64(i)*share%count
			newLab(t, setup).test(t, from, min(last, from+share-1))
		})
	}
}

// mountForTest mounts a new file system until the test ends, and returns its directory.
func (f fileSystem) mountForTest(t *testing.T) string {
	dir := t.TempDir()
	at := filepath.Join(dir, "mnt")
	if err := os.Mkdir(at, 0o700); err != nil {
		t.Fatal(err)
	}

	mount := exec.CommandContext(t.Context(), "sh", "-c", f.mount)
	mount.Dir = dir
	if out, err := mount.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", f.mount, err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "--lazy", at).CombinedOutput(); err != nil {
			t.Errorf("umount %s: %v\n%s", at, err, out)
		}
	})
	return at
}
