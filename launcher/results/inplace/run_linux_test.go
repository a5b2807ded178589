package inplace

import (
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// If the times leave a doubt, a file counts as edited and is not replaced.
func TestEditedWithImpreciseClocks(t *testing.T) {
	r := Run{Layout: project.Layout{Root: "/project"}, Since: time.Unix(101, 5), SinceHere: time.Unix(50, 5)}
	for _, c := range []struct {
		path    string
		changed syscall.Timespec
		want    bool
	}{
		{"/project/x", syscall.Timespec{Sec: 101, Nsec: 4}, false},
		{"/project/x", syscall.Timespec{Sec: 101, Nsec: 6}, true},
		{"/project/x", syscall.Timespec{Sec: 100}, true}, // FAT rounds down to two seconds
		{"/project/x", syscall.Timespec{Sec: 98}, false},
		{"/outside/x", syscall.Timespec{Sec: 60, Nsec: 1}, true}, // the clock of the project's file server is ahead
	} {
		info, _ := fstest.MapFS{"x": {Sys: &syscall.Stat_t{Ctim: c.changed}}}.Stat("x")
		if got := r.edited(c.path, info); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}

	// On a file system with whole seconds, the run starts at the beginning of a second.
	r.Since = time.Unix(101, 0)
	for second, want := range map[int64]bool{100: false, 101: true} {
		info, _ := fstest.MapFS{"x": {Sys: &syscall.Stat_t{Ctim: syscall.Timespec{Sec: second}}}}.Stat("x")
		if got := r.edited("/project/x", info); got != want {
			t.Errorf("changed in second %d: got %v", second, got)
		}
	}
}
