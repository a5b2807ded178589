package procstat

import (
	"os"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestParse(t *testing.T) {
	const line = "17 (a) (b c) Z 2 3 4 0 -1 0 0 0 0 0 10 20 30 40 20 -5 6 0 700 8 9\n"
	want := Process{
		PID:      17,
		Name:     "a) (b c",
		Zombie:   true,
		Parent:   2,
		Group:    3,
		Session:  4,
		CPU:      30 * Tick,
		ChildCPU: 70 * Tick,
		Nice:     -5,
		Threads:  6,
		Start:    700,
	}
	if got, err := parse([]byte(line)); got != want || err != nil {
		t.Errorf("parse(%q) = %+v, %v; want %+v", line, got, err, want)
	}
	for _, bad := range []string{"", "17 (a", "17 (a) S 2 3 4"} {
		if _, err := parse([]byte(bad)); err == nil {
			t.Errorf("parse(%q) succeeded", bad)
		}
	}
}

func TestList(t *testing.T) {
	skip.UnlessLinux(t, "the test reads /proc")
	all, err := List("/proc")
	isSelf := func(p Process) bool { return p.PID == os.Getpid() && p.Parent == os.Getppid() }
	if err != nil || !slices.ContainsFunc(all, isSelf) {
		t.Errorf("List = %d processes, %v; want this process among them", len(all), err)
	}
}
