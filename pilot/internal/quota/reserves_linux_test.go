package quota

import (
	"reflect"
	"testing"

	"golang.org/x/sys/unix"
)

func TestShortage(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	noDisk := &Excess{Resource: Disk, Host: true}
	noMemory := &Excess{Resource: Memory, Host: true}
	for _, test := range []struct {
		name             string
		disk             unix.Statfs_t // in blocks of 1 MiB
		total, available int64
		want             *Excess
	}{
		{"no figures", unix.Statfs_t{}, 0, 0, nil},
		{"enough", unix.Statfs_t{Blocks: 1e6, Bavail: 1024, Files: 1e7, Ffree: 50_000}, 64 * gib, 256 * mib, nil},
		{"small host", unix.Statfs_t{Blocks: 2000, Bavail: 100, Files: 1000, Ffree: 50}, 1000 * mib, 50 * mib, nil},
		{"no inode table", unix.Statfs_t{Blocks: 1e6, Bavail: 1024}, 0, 0, nil},
		{"blocks only for root", unix.Statfs_t{Blocks: 1e6, Bfree: 50_000, Bavail: 1023}, 0, 0, noDisk},
		{"small disk", unix.Statfs_t{Blocks: 2000, Bavail: 99}, 0, 0, noDisk},
		{"inodes", unix.Statfs_t{Files: 1e7, Ffree: 49_999}, 0, 0, noDisk},
		{"memory", unix.Statfs_t{}, 64 * gib, 255 * mib, noMemory},
		{"small memory", unix.Statfs_t{}, 1000 * mib, 49 * mib, noMemory},
	} {
		test.disk.Bsize = mib
		got := shortage(&test.disk, map[string]int64{"MemTotal": test.total, "MemAvailable": test.available})
		if !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
