//go:build unix

package inplace_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
)

// putDisturbed calls Put, and calls disturb between the listing of the results and the first write. To get
// a warning at that moment, it adds the empty result a.sh.
func (r *run) putDisturbed(t *testing.T, disturb func()) error {
	files{"task-1/a.sh": ""}.write(t, r.Out)
	disturb = sync.OnceFunc(disturb)
	return r.Put(nil, func(inplace.Line) { disturb() })
}

// The program has renamed a file. The old name must remain until the new one exists.
func TestNothingIsRemovedAfterFailedWrite(t *testing.T) {
	r := begin(t, files{"old": "data"}, files{changes1: removed("old"), "task-1/d/new": "data"})
	if r.putDisturbed(t, func() { files{"d": "in the way"}.write(t, r.root) }) == nil {
		t.Error("Put succeeded")
	}
	wantFiles(t, r.root, files{"a.sh": "", "old": "data", "d": "in the way"})

	must(t, os.Remove(filepath.Join(r.root, "d")))
	again, err := inplace.Open(r.state)
	must(t, err)
	must(t, again.Put(nil, r.report))
	wantFiles(t, r.root, files{"a.sh": "", "d/new": "data"})
}

func TestNothingIsChangedWithoutBackup(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root can write to a read-only directory")
	}
	for _, results := range []files{{"task-1/x": "new"}, {changes1: removed("x")}} {
		r := begin(t, files{"x": "old"}, results)
		must(t, os.Mkdir(filepath.Join(r.Out, "replaced"), 0o500))
		if r.Put(nil, r.report) == nil {
			t.Errorf("Put of %q succeeded", results)
		}
		wantFiles(t, r.root, files{"x": "old"})
	}
}

// An earlier run of the sweep has taken the names for backups and for conflicting results.
func TestEarlierVersionsAreNotOverwritten(t *testing.T) {
	const beside = "ignored." + outName
	r := begin(t, files{"x": "2", "d/y": "2", "ignored": "own", beside: "1"}, files{
		"replaced/x": "1", "replaced/d": "-> ..",
		"task-1/x": "3", "task-1/d/y": "3", "task-1/ignored": "2",
	})
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "3", "d/y": "3", "ignored": "own", beside: "1", beside + "-2": "2"})
	wantFiles(t, filepath.Join(r.Out, "replaced"), files{"x": "1", "x-2": "2", "d": "-> ..", "d-2/y": "2"})
}

func TestLateEditsAreNotRemoved(t *testing.T) {
	r := begin(t, files{"edited": "old", "grown/a": "a", "file/a": "a"}, files{changes1: removed("edited grown grown/a file file/a")})
	edits := files{"edited": "my own", "grown/b": "my own", "file": "my own"}
	r.putDisturbed(t, func() {
		must(t, os.RemoveAll(filepath.Join(r.root, "file")))
		edits.write(t, r.root)
	})

	edits["a.sh"] = ""
	wantFiles(t, r.root, edits)
}

func TestDirectoryThatBecomesALinkIsNotFollowed(t *testing.T) {
	for _, results := range []files{{"task-1/d/x": "new", "task-1/d/y": "new"}, {changes1: removed("d/x")}} {
		r := begin(t, files{"d/x": "old"}, results)
		outside := filepath.Join(r.root, "..", "outside")
		err := r.putDisturbed(t, func() {
			must(t, os.Rename(filepath.Join(r.root, "d"), outside))
			files{"d": "-> ../outside"}.write(t, r.root)
		})

		if err == nil {
			t.Errorf("Put of %q succeeded", results)
		}
		wantFiles(t, outside, files{"x": "old"})
	}
}

// A killed Put has already replaced the directory d by a link, so d/x now leads to another file.
func TestRemovalIsNotRepeatedThroughALink(t *testing.T) {
	here := files{"d": "-> sub", "sub/x": "x"}
	r := begin(t, here, files{changes1: removed("d d/x"), "task-1/d": "-> sub"})
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, here)
}

func TestDirectoryDoesNotReplaceAFile(t *testing.T) {
	results := files{"task-1/x/in": "new"}
	r := begin(t, files{"x": "own"}, results)
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "own"})
	wantFiles(t, r.Out, results)
}

func TestTaskChangesOnlyItsOwnInput(t *testing.T) {
	r := begin(t, files{"ignored1": "1", "ignored2": "2", "ignored3": "3"},
		files{"task-1/ignored1": "new", "task-1/ignored2": "new", changes1: removed("ignored3")})
	r.Each = make(map[string][]string)
	for _, n := range []string{"1", "2", "3"} {
		r.Each["task-"+n] = []string{filepath.Join(r.root, "ignored"+n)}
	}

	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"ignored1": "new", "ignored2": "2", "ignored2." + outName: "new", "ignored3": "3"})
}

// One of the two tasks has written the file without having seen its content.
func TestFileIsReplacedOnlyIfAllWritersReceivedIt(t *testing.T) {
	r := begin(t, files{"ignored": "own"}, files{"task-1/ignored": "new", "task-2/ignored": "new"})
	r.Each = map[string][]string{"task-1": {filepath.Join(r.root, "ignored")}}

	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"ignored": "own", "ignored." + outName: "new"})
}

// A result that equals the existing file is discarded, so the comparison must read all of it.
func TestLargeResultThatDiffersOnlyAtItsEnd(t *testing.T) {
	prefix := strings.Repeat("x", 4<<20)
	r := begin(t, files{"large": prefix + "old"}, files{"task-1/large": prefix + "new"})
	must(t, r.Put(nil, r.report))

	if got := strings.TrimPrefix(read(t, r.root)["large"], prefix); got != "new" {
		t.Errorf("the file ends with %.20q, want new", got)
	}
}

// The first run was killed before Put, so its results are older than the edits.
func TestRerunPreservesEditsSinceTheFirstRun(t *testing.T) {
	r := begin(t, files{"x": "old", "y": "old"}, files{"task-1/x": "new", changes1: removed("y")})
	files{"x": "own", "y": "own"}.write(t, r.root)

	files{"task-2/z": "new"}.write(t, r.Out) // a run begins at the last change of its output directory
	again, err := inplace.Begin(inplace.Run{Out: r.Out, Layout: r.Layout, AllLocal: true}, r.state, r.state)
	must(t, err)

	wantConflict(t, again.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "own", "x." + outName: "new", "y": "own", "z": "new"})
}

func TestRerunPreservesFilesAndDistrust(t *testing.T) {
	r := beginAs(t, inplace.Run{}, files{"best": "old"}, files{"task-1/best": "1", "task-1/remote.py": "x"})
	wantConflict(t, r.Put(map[string]bool{"task-2": true}, r.report))

	again, err := inplace.Begin(inplace.Run{Out: r.Out, Layout: r.Layout, AllLocal: true}, r.state, r.state)
	must(t, err)
	files{changes2: removed("best")}.write(t, r.Out)
	wantConflict(t, again.Put(nil, r.report))
	wantFiles(t, r.root, files{"best": "1"})
}

// Put was killed after it had exchanged the files, so the temporary file is the only copy of the old one.
func TestOldFileSurvivesKilledPut(t *testing.T) {
	r := begin(t, files{"x": "new"}, files{"task-1/x": "new"})
	must(t, os.WriteFile(r.PartOf(filepath.Join(r.root, "x")), []byte("old"), 0o644))
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"x": "new"})
	wantFiles(t, r.Out, files{"replaced/x": "old"})
}

func TestWatchedJobGetsNoMarkerAfterFailedWrite(t *testing.T) {
	r := beginAs(t, inplace.Run{Watched: true}, nil, files{"task-1/d/result": "42", "task-1/.exitcode": "0"})
	if r.putDisturbed(t, func() { files{"d": "in the way"}.write(t, r.root) }) == nil {
		t.Error("Put succeeded")
	}
	wantFiles(t, r.root, files{"d": "in the way"})
}

func TestSiteCannotPublishPrivateFiles(t *testing.T) {
	r := beginAs(t, inplace.Run{}, files{"d/secret": "s"}, files{changes1: "mode 0755 \"d\"\nmode 0644 \"d/secret\"\n", "task-1/d/secret": "new"})
	modes := map[string]os.FileMode{"d": 0o700, "d/secret": 0o600}
	for name, mode := range modes {
		must(t, os.Chmod(filepath.Join(r.root, name), mode))
	}
	must(t, r.StartsNow()) // so that the new modes do not count as edits

	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"d/secret": "new"})
	for name, mode := range modes {
		hasMode(t, filepath.Join(r.root, name), mode)
	}
}
