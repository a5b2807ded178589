package changes

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

// newTracker returns a tracker for a directory with the given files, and that directory.
func newTracker(t *testing.T, files ...string) (*Tracker, string) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range files {
		write(t, filepath.Join(dir, name), "old")
	}
	root, err := os.OpenRoot(dir)
	must(t, err)
	t.Cleanup(func() { root.Close() })
	baseline, err := Take(t.Context(), root, nil)
	must(t, err)
	return &Tracker{Root: root, Baseline: baseline}, dir
}

func watch(t *testing.T, tracker *Tracker, dir string) {
	t.Helper()
	notifier := new(Notifier)
	t.Cleanup(notifier.Close)
	if tracker.Watch = notifier.Watch(dir, tracker.Baseline, "main"); tracker.Watch == nil {
		t.Skip("no inotify on", runtime.GOOS)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// check scans the directory, and compares the changed paths and the number of directories entered.
func check(t *testing.T, tracker *Tracker, wantEntered int, want ...string) {
	t.Helper()
	var got []string
	entered := 0
	tracker.Enter = func(*Entry) bool {
		entered++
		return true
	}
	must(t, tracker.Scan(t.Context(), func(c Change) error {
		if c.Kind != Unchanged {
			got = append(got, c.Path)
		}
		return nil
	}))
	if !slices.Equal(got, want) || entered != wantEntered {
		t.Errorf("got the changes %q in %d directories, want %q in %d", got, entered, want, wantEntered)
	}
}

// On a file system with whole-second times, a write can leave the stamp unchanged.
func TestWriteInSameTick(t *testing.T) {
	tracker, dir := newTracker(t, "kept", "written")
	baseline := tracker.Baseline
	for _, f := range baseline.All() {
		baseline.forgetDigest(f)
		f.Changed = 1 << 62
	}
	must(t, baseline.hashRecent(t.Context(), tracker.Root, slices.Values([]string{"kept", "written"})))

	write(t, filepath.Join(dir, "written"), "new")
	for name, f := range baseline.All() {
		info, err := tracker.Root.Lstat(name)
		must(t, err)
		f.Stamp = StampOf(info)
	}
	check(t, tracker, 0, "written")
}

func TestWatchExaminesOnlyChanges(t *testing.T) {
	tracker, dir := newTracker(t, "a/x", "b/x", "c/d/x", "main/x")
	watch(t, tracker, dir)
	tracker.Watch.listed = notListed
	check(t, tracker, 0)

	tracker.Watch.Restart(nil)
	write(t, filepath.Join(dir, "c/d/x"), "other")
	check(t, tracker, 2, "c/d/x")
}

func TestWatchScansAfterOverflow(t *testing.T) {
	tracker, dir := newTracker(t, "a/x", "b/x", "c/x")
	watch(t, tracker, dir)
	var limit int
	text, err := os.ReadFile("/proc/sys/fs/inotify/max_queued_events")
	must(t, err)
	if fmt.Sscan(string(text), &limit); limit > 1<<16 {
		t.Skip("the queue of events is too long:", limit)
	}

	for i := range limit { // equal events in a row would be merged
		must(t, os.Chmod(filepath.Join(dir, "ab"[i%2:][:1]), 0o700))
	}
	write(t, filepath.Join(dir, "c/new"), "")
	check(t, tracker, 3, "c/new")
}

// Inotify does not report the writes of other hosts.
func TestWatchOnNetworkFileSystem(t *testing.T) {
	tracker, dir := newTracker(t, "main/x", "other/x")
	watch(t, tracker, dir)
	w := tracker.Watch
	w.listed = "main"
	write(t, filepath.Join(dir, "main/new"), "")
	write(t, filepath.Join(dir, "other/new"), "")

	w.Restart(nil)
	check(t, tracker, 1, "main/new")

	w.Restart(nil)
	w.since = w.since.Add(-remoteWriteTime)
	check(t, tracker, 2, "main/new", "other/new")
}
