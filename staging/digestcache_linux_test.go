package staging_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging"
)

func TestUnchangedFilesAreNotRead(t *testing.T) {
	dir := t.TempDir()
	lists := t.TempDir() + "/digests"
	file := dir + "/data"
	old := time.Now().Add(-time.Hour)
	replace := func() { // preserves the size and modification time
		next := write(t, dir+"/next", random(1<<20), 0o644)
		must(t, os.Truncate(next, 20<<20), os.Chtimes(next, old, old), os.Rename(next, file))
	}
	run := func(when string, now time.Time, wantRead bool) *staging.Built {
		t.Helper()
		events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		must(t, err)
		defer unix.Close(events)
		_, err = unix.InotifyAddWatch(events, file, unix.IN_OPEN)
		must(t, err)
		set, err := staging.Build(t.Context(), []staging.Input{{Src: dir}}, staging.BuildOptions{Digests: staging.OpenDigestCache(lists, now)})
		must(t, err)
		n, _ := unix.Read(events, make([]byte, 4096))
		if right := set.Name() == build(t, staging.Input{Src: dir}).Name(); n > 0 != wantRead || !right {
			t.Errorf("%s: file was read: %v, set is correct: %v", when, n > 0, right)
		}
		return set
	}
	now := time.Now()
	later := time.Now().Add(time.Hour)
	replace()
	run("just written", now, true)
	run("first run after the settle time", later, true)
	run("unchanged", later, false)
	replace()
	run("replaced", later, true)
	names, _ := filepath.Glob(lists + "/*")
	must(t, os.Truncate(names[0], 100))
	run("with a damaged list", later, true)
	set := run("unchanged again", later, false)

	replace()
	err := openStore(t, 0).Fetch(t.Context(), request(serving(t, set), set.Name()))
	if _, gone := os.Stat(names[0]); err == nil || gone == nil {
		t.Errorf("fetching a file that differs from its cached digests: error %v, list still exists: %v; want an error and no list", err, gone == nil)
	}
}
