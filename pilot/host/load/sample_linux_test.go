package load

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu/gputest"
)

// TestReadSample reads a fake /proc in which a pilot of this user and another program use CPU time.
func TestReadSample(t *testing.T) {
	t.Parallel()
	proc := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(proc, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(pid, parent, ticks int, name, cmdline string) {
		write(fmt.Sprintf("%d/stat", pid), fmt.Sprintf("%d (%s) S %d 1 1 0 -1 0 0 0 0 0 %d 1 2 3 20 0 1 0 100", pid, name, parent, ticks))
		write(fmt.Sprintf("%d/cmdline", pid), cmdline)
	}
	write("stat", "cpu  1000 200 300 90000 5000 10 20 7 0 0\ncpu0 1 2 3\n")
	run(1, 0, 50, "init", "init")
	run(10, 1, 100, "zorilla-pilot", "/tmp/zorilla-7/s-x/zorilla-pilot\x00agent\x00x\x00")
	run(11, 10, 200, "sh) (odd", "sh\x00-c\x00x\x00")
	run(12, 11, 300, "python3", "python3\x00")
	run(20, 1, 400, "python3", "python3\x00agent\x00")
	got, ok := readSample(proc, os.Getuid())
	if want := (100 + 200 + 300 + 3*6) * 10 * time.Millisecond; !ok || got.Ours != want || got.All != 1530*10*time.Millisecond {
		t.Errorf("Ours = %v, All = %v, ok = %v; want %v and 15.3s", got.Ours, got.All, ok, want)
	}
	if got, _ := readSample(proc, os.Getuid()+1); got.Ours != 0 {
		t.Errorf("Ours = %v for a different user, want 0", got.Ours)
	}
	if s, ok := ReadSample(); !ok || s.All <= 0 || s.Ours > s.All {
		t.Errorf("ReadSample of this host = %+v, %v; want a valid sample", s, ok)
	}
}

func TestReadSampleLowPriority(t *testing.T) {
	t.Parallel()
	const stat = "%d (x) R 1 1 %[1]d 0 -1 0 0 0 0 0 %d 0 0 0 20 %d 1 0 100 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 %d"
	file := func(format string, args ...any) *fstest.MapFile {
		return &fstest.MapFile{Data: fmt.Appendf(nil, format, args...)}
	}
	proc := t.TempDir()
	err := os.CopyFS(proc, fstest.MapFS{
		"stat":                               file("cpu  1000 200 300 0 0 0 0 0 0 0\n"),
		"sys/kernel/sched_autogroup_enabled": file("1\n"),
		"10/stat":                            file(stat, 10, 1, 19, 0), // niced
		"11/stat":                            file(stat, 11, 2, 0, 5),  // SCHED_IDLE
		"12/stat":                            file(stat, 12, 4, 0, 0),
		"12/autogroup":                       file("/autogroup-7 nice 10\n"),
		"13/stat":                            file(stat, 13, 8, 0, 3), // SCHED_BATCH
		"14/stat":                            file(stat, 14, 16, 0, 0),
		"14/autogroup":                       file("/autogroup-8 nice 0\n"),
	})
	if err != nil {
		t.Fatal(err)
	}
	got, _ := readSample(proc, os.Getuid())
	if got.Low != 70*time.Millisecond || got.Niced != 2*time.Second {
		t.Errorf("Low is %v and Niced is %v, want 70ms and 2s", got.Low, got.Niced)
	}
}

// A process that belongs to no pilot makes its GPU busy.
func TestGPUs(t *testing.T) {
	host := gputest.Host{NVIDIA: []gputest.Card{{Model: "T400"}, {Model: "A100", Minor: 1, Busy: []string{"A100"}}}}
	host.InstallTools(t)
	got, err := GPUs(t.Context(), []gpu.Device{{Name: "0"}, {Name: "1"}})
	if want := []bool{false, true}; err != nil || !slices.Equal(got, want) {
		t.Errorf("GPUs = %v, %v; want %v", got, err, want)
	}
}
