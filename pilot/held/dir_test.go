package held

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// newPlace returns a place of site a, and its only directory.
func newPlace(t *testing.T) (Place, string) {
	dir := filepath.Join(t.TempDir(), "s-abcdefgh")
	must(t, os.Mkdir(dir, 0o700))
	return Place{Site: "a", Dirs: func() []string { return []string{dir} }}, dir
}

// holdTasks holds the original of a bundle of n tasks, the first of which has the file "result".
func holdTasks(t *testing.T, sessionDir, site string, n int, result []byte) *Record {
	from := filepath.Join(sessionDir, "bundle")
	must(t, os.MkdirAll(filepath.Join(from, "0"), 0o700))
	must(t, os.WriteFile(filepath.Join(from, "0", "result"), result, 0o600))
	original, err := NewOriginal(sessionDir, from)
	must(t, err)

	root, err := os.OpenRoot(original.Files())
	must(t, err)
	defer root.Close()
	found, err := staging.Collect(t.Context(), root)
	must(t, err)

	b := wire.Bundle{Seq: 1, Root: found.Set.Name().Root, Times: found.Set.Name().Times}
	for i := range n {
		b.Ended = append(b.Ended, wire.TaskEnd{Index: uint32(i), Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}})
	}
	r := &Record{Site: site, Handover: wire.Handover{Job: wire.JobID{1}, Primary: wire.NodeID{1}, Lease: time.Hour, Bundle: b}}
	must(t, original.Hold(t.Context(), r, found.Set, nil, slog.New(slog.DiscardHandler)))
	return r
}

// Another process can serve the files of an original from its record and index alone.
func TestOriginalIsServed(t *testing.T) {
	place, dir := newPlace(t)
	var want []byte
	for i := range 100_000 { // several chunks
		want = fmt.Appendln(want, i)
	}
	holdTasks(t, dir, "a", 1, want)

	records := place.Records(wire.JobID{1})
	if len(records) != 1 || !records[0].IsOriginal() {
		t.Fatalf("got the records %+v, want one original", records)
	}
	blobs, err := readIndex(filepath.Dir(records[0].Path()))
	must(t, err)

	b := records[0].Handover.Bundle
	request := staging.LocalRequest(t.Context(), func(wire.JobID) (staging.Source, error) { return blobs, nil })
	request.Set = staging.Name{Root: b.Root, Times: b.Times}
	copied, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer copied.Close()
	_, err = new(staging.Gathered).Fetch(t.Context(), staging.ResultRequest{Request: request}, copied)
	must(t, err)
	if got, err := copied.ReadFile("0/result"); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes and the error %v, want the %d of the original", len(got), err, len(want))
	}
}

// The pages of a list have each record of the site once. Delete removes only those that it names.
func TestListAndDelete(t *testing.T) {
	const bundles = 60
	place, dir := newPlace(t)
	for range bundles {
		holdTasks(t, dir, "a", wire.MaxEnded, nil)
	}
	foreign := holdTasks(t, dir, "b", 1, nil)
	_, otherDir := newPlace(t)
	outside := holdTasks(t, otherDir, "a", 1, nil)

	var names []string
	pages := 0
	for after := ""; pages == 0 || after != ""; pages++ {
		_, list := place.List(after)
		for _, b := range list.Bundles {
			names = append(names, b.Name)
		}
		after = list.Next
	}
	if len(slices.Compact(names)) != bundles || pages < 2 {
		t.Fatalf("got %d names on %d pages, want %d on several", len(names), pages, bundles)
	}

	for range 2 { // a request may be repeated
		RemoveFiles(place.Delete(append(slices.Clone(names[1:]), foreign.Path(), outside.Path())))
	}
	entries, err := os.ReadDir(dir)
	must(t, err)
	if left := place.Records(wire.JobID{1}); len(left) != 1 || left[0].Path() != names[0] || len(entries) != 2 {
		t.Errorf("%d records and %d directories remain, want 1 and 2", len(left), len(entries))
	}
	if !foreign.Exists() || !outside.Exists() {
		t.Error("a record of another site or session was deleted")
	}
}

func TestPlaceNeedsPrivateDirectory(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no such modes")
	place, dir := newPlace(t)
	holdTasks(t, dir, "a", 1, nil)
	must(t, os.Chmod(dir, 0o777))
	if records := place.Records(wire.JobID{1}); len(records) > 0 {
		t.Errorf("got %d records from a directory that anybody can write", len(records))
	}
}

// Results in the second location of the format are listed, and nothing remains after their deletion.
func TestParkedResultsAreFound(t *testing.T) {
	place, dir := newPlace(t)
	r := holdTasks(t, dir, "a", 1, journalBlob)
	top := filepath.Join(filepath.Dir(dir), "results-abcdefgh")
	parked := filepath.Join(top, "job-01-x", "parked-abcdefgh")
	must(t, os.MkdirAll(filepath.Dir(parked), 0o700))
	must(t, os.Rename(filepath.Dir(r.path), parked))
	r.path = filepath.Join(parked, originalName)
	r.Dirs = []string{filesName}
	must(t, r.encode())

	_, list := place.List("")
	if len(list.Bundles) != 1 {
		t.Fatalf("got the list %+v, want one bundle", list)
	}
	RemoveFiles(place.Delete([]string{list.Bundles[0].Name}))
	if _, err := os.Lstat(top); err == nil {
		t.Error("the directory of the deleted results remains")
	}
}
