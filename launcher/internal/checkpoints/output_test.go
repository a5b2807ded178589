package checkpoints

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// When the launcher was killed, task 1 was done, task 2 had a checkpoint, and the checkpoint of task 3 was
// being replaced.
func TestCheckpointsOfKilledLauncher(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"task-1", "task-1.part", "task-2", "task-3.old", "task-3.part"} {
		if err := os.MkdirAll(filepath.Join(dir, DirName, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	out, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	k := New(t.Context(), Config{
		Sites: func() []*sites.Site { return nil },
		Tasks: 3,
		Out:   out,
		Name:  func(rank uint32) string { return fmt.Sprint("task-", rank+1) },
		Emit:  func(record.EventData) {},
		Peers: noPeers,
		Earlier: &Earlier{
			TakenOver: true,
			Index:     func(number int) int { return number - 1 },
			Done:      func(rank uint32) bool { return rank == 0 },
		},
	})
	k.Done(1)
	k.Close(t.Context())
	got, _ := fs.Glob(out.FS(), DirName+"/*")
	if want := []string{DirName + "/task-3", DirName + "/task-3.part"}; !slices.Equal(got, want) {
		t.Errorf("the output has %q, want %q", got, want)
	}
}

// Half of the free space is left for results, until the job has ended.
func TestLastCheckpointsMayUseAllRoom(t *testing.T) {
	out, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	free, err := disk.Free(out.Name())
	if err != nil {
		t.Fatal(err)
	}

	size := free / 4 * 3
	tr := &Tracker{Config: Config{Out: out}}
	if tr.hasRoom(size, true) {
		t.Error("a checkpoint of a running job may take most of the free space")
	}
	tr.useAllRoom()
	if !tr.hasRoom(size, true) {
		t.Error("space is left for results after the job's end")
	}
}

func noPeers(context.Context) []wire.Peer { return nil }

// An older checkpoint at a hub is retained until the newer one is on the launcher's disk.
func TestOlderCheckpointIsRetainedUntilDurable(t *testing.T) {
	b := newCatalog(0)
	older := &point{order: 1, step: wire.NoStep}
	older.addHub(somewhere)
	newer := &point{order: 2, step: wire.NoStep, volatile: true}
	newer.copied = true
	b.add(0, older)
	b.add(0, newer)
	for _, want := range []int{2, 1} {
		b.prune(time.Now())
		if got := len(b.unit(0).points); got != want {
			t.Errorf("%d checkpoints while the newer one is volatile: %v; want %d", got, newer.volatile, want)
		}
		newer.volatile = false
	}
}

// A checkpoint in the output directory is replaced only by one that is on the disk.
func TestCheckpointIsSyncedBeforeItReplaces(t *testing.T) {
	disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
		const final, part = DirName + "/worker-0/state", DirName + "/worker-0" + partSuffix + "/state"
		const old = DirName + "/worker-0" + oldSuffix + "/state"
		out, err := record.LockOut(t.TempDir(), 0)
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		disktest.Write(t, out.Path, map[string]string{final: "older", part: "newer"})
		disk := disktest.New(t, out.Path)
		disk.FailAt(n)
		out.Disk = disk

		tr := &Tracker{Config: Config{Out: out.Root, Sync: out.Sync, Name: func(uint32) string { return "worker-0" }}}
		var renamedIn []string // the directories that were synced after the rename, while the older checkpoint existed
		tr.syncDir = func(dir string) error {
			if disktest.Read(out.Path, final) == "newer" && disktest.Read(out.Path, old) == "older" {
				renamedIn = append(renamedIn, dir)
			}
			return nil
		}

		err = tr.install([]uint32{0})
		want := "older"
		if disktest.Read(disk.Synced(), part) == "newer" {
			want = "newer"
		}
		if got := disktest.Read(out.Path, final); got != want || (err != nil) != disk.HasFailed() {
			t.Errorf("the checkpoint is the %s one, want the %s one; error %v", got, want, err)
		}
		dirs := []string{filepath.Join(out.Root.Name(), DirName), out.Root.Name()}
		if err == nil && !slices.Equal(renamedIn, dirs) {
			t.Errorf("the directories %q were synced after the rename, want %q", renamedIn, dirs)
		}
		return disk
	})
}

// The directory for checkpoints is removed if it is empty, but a user's file with its name is not.
func TestFileWithNameOfDirectoryStays(t *testing.T) {
	out, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	if err := out.WriteFile(DirName, []byte("notes"), 0o600); err != nil {
		t.Fatal(err)
	}

	tr := New(t.Context(), Config{
		Sites: func() []*sites.Site { return nil },
		Tasks: 1,
		Out:   out,
		Emit:  func(record.EventData) {},
		Peers: noPeers,
	})
	tr.Close(t.Context())
	if data, err := out.ReadFile(DirName); string(data) != "notes" {
		t.Errorf("the file has %q: %v", data, err)
	}
}

// Users keep their own files in a directory with the same name.
func TestNamesOfCheckpoints(t *testing.T) {
	names := map[string]int{"task-3": 3, "task-3.old": 3, "task-3.part": 3, "worker-0": 0, "epoch-3.ckpt": -1, "epoch-3": -1, "task-3.ckpt": -1, "task-03": -1}
	for name, want := range names {
		if got := numberOf(name); got != want {
			t.Errorf("numberOf(%q) = %d, want %d", name, got, want)
		}
	}
}
