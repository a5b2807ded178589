package held

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
	"github.com/zorilla-grid/zorilla/staging/store"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

var (
	journalBlob = []byte("result")

	// journalOutput is a spool's handover of one byte: one block, and the end.
	journalOutput = []byte{7: 0, 11: 1, 12: 'x', 20: 1, 24: 0}
)

// writeJournal stores a bundle with one blob as a hub does, and returns its record.
func writeJournal(t testing.TB, dir string, b wire.Bundle) *Record {
	job := wire.JobID{1}
	files, err := staging.OpenStore(filepath.Join(dir, "files"), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { files.Close() })
	index := NewIndex(dir, files, job, system.Real{})
	if err := errors.Join(files.Put(job, blake3.Sum256(journalBlob), journalBlob), files.Flush(job)); err != nil {
		t.Fatal(err)
	}

	var spools []*spool.Spool
	if b.Worker != nil {
		spools = storeJournalOutputs(t, dir, job, b.Worker)
	}

	r := &Record{
		Site:     "a",
		Pilot:    wire.NodeID{2},
		Handover: wire.Handover{Job: job, Primary: wire.NodeID{3}, Lease: time.Hour, Bundle: b},
		path:     filepath.Join(dir, originalName),
	}
	if err := r.Write(index, spools); err != nil {
		t.Fatal(err)
	}
	return r
}

// storeJournalOutputs stores journalOutput as a worker's stdout and stderr.
func storeJournalOutputs(t testing.TB, dir string, job wire.JobID, w *wire.WorkerEnd) []*spool.Spool {
	spools, err := ReadOutputs(bytes.NewReader(bytes.Repeat(journalOutput, 2)), job, w, dir, func(int64) error { return nil }, nil)
	if err != nil {
		t.Fatal(err)
	}
	return spools
}

func workerBundle() wire.Bundle {
	return wire.WorkerBundle(wire.Attempt{Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Stdout: 1, Stderr: 1})
}

// Another hub finds the files of a journal, also if it knows the directory by another path.
func TestJournalInMovedDirectory(t *testing.T) {
	written := t.TempDir()
	moved := t.TempDir()
	writeJournal(t, written, workerBundle())
	if err := os.CopyFS(moved, os.DirFS(written)); err != nil {
		t.Fatal(err)
	}

	blobs, err := readIndex(moved)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := blobs.Blob(t.Context(), blake3.Sum256(journalBlob), nil); !bytes.Equal(got, journalBlob) {
		t.Errorf("got the blob %q and the error %v, want %q", got, err, journalBlob)
	}

	r, err := Read(filepath.Join(moved, originalName))
	if err != nil {
		t.Fatal(err)
	}
	spools := r.OpenOutputs(slog.New(slog.DiscardHandler))
	if len(spools) != 2 {
		t.Fatalf("got %d outputs, want 2", len(spools))
	}
	for _, s := range spools {
		if stored := s.Stored(); filepath.Dir(stored.Path) != moved || stored.From != 0 || stored.Size != 1 {
			t.Errorf("got the output %+v, want one byte in %s", stored, moved)
		}
	}
}

// A directory that cannot be listed may still have undelivered results, so the hub does not remove it.
func TestUnreadableDirectoryIsKept(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows reports a file as a directory that does not exist, so a file cannot imitate an unreadable one")
	}

	unreadable := filepath.Join(t.TempDir(), "kept-1") // listing a file fails for root too
	if err := os.WriteFile(unreadable, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	RemoveFiles([]*Record{{path: filepath.Join(unreadable, originalName)}})
	if _, err := os.Lstat(unreadable); err != nil {
		t.Errorf("the hub has removed it: %v", err)
	}
}

// FuzzJournal reads a record and an index as a hub does that replaces a killed one.
func FuzzJournal(f *testing.F) {
	addJournalSeeds(f)
	parent := f.TempDir()
	dir := filepath.Join(parent, "held")
	outside := filepath.Join(parent, "outside")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(outside, journalBlob, 0o600)); err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, record, index []byte) {
		for name, data := range map[string][]byte{originalName: record, indexName: index, "output": journalBlob} {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r, recordErr := Read(filepath.Join(dir, originalName))
		blobs, err := readIndex(dir)
		runtime.ReadMemStats(&after)
		if err != nil {
			t.Fatal(err)
		}
		size := uint64(len(record) + len(index))
		if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20+1000*size {
			t.Errorf("reading %d bytes has allocated %d", size, used)
		}

		checkBlobs(t, blobs, dir)
		if recordErr == nil {
			checkRoundTrip(t, r)
			checkOutputs(t, r, dir)
		}
		if _, err := os.Lstat(outside); err != nil {
			t.Errorf("a file outside the directory was removed: %v", err)
		}
	})
}

// A hub that misread the record of a later release could deliver wrong files, and then remove the right ones.
func TestNewerRecordIsRefused(t *testing.T) {
	path := writeJournal(t, t.TempDir(), workerBundle()).path
	data, err := disk.ReadMarked(path, stored.Results)
	if err == nil {
		err = os.WriteFile(path, stored.Mark(data, stored.Results+1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); !errors.Is(err, stored.ErrNewer) {
		t.Errorf("got the error %v, want ErrNewer", err)
	}
}

// addJournalSeeds adds the journals of a worker and of a task, and damaged variants of them.
func addJournalSeeds(f *testing.F) {
	add := func(r *Record, index []byte) {
		record, err := wire.EncodeLocal(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(record, index)
	}

	dir := f.TempDir()
	worker := writeJournal(f, dir, workerBundle())
	index, err := os.ReadFile(filepath.Join(dir, indexName))
	if err != nil {
		f.Fatal(err)
	}
	add(worker, index)

	ended := []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}
	add(writeJournal(f, f.TempDir(), wire.Bundle{Seq: 1, Ended: ended}), index[:len(index)-1])

	for _, stored := range []spool.Stored{
		{Path: "output", Size: 1},
		{Path: "../outside", Size: 1},
		{Path: "/outside", Size: 1},
		{Path: "output", From: -2, Size: -1},
		{Path: "output", Size: math.MaxInt64},
	} {
		stored.Key = worker.Outputs[0].Key
		worker.Outputs[0] = stored

		var index bytes.Buffer
		l := store.Location{Digest: blake3.Sum256(journalBlob), Path: stored.Path, Offset: stored.From, Size: stored.Size}
		if err := wire.WriteValue(&index, l); err != nil {
			f.Fatal(err)
		}
		add(worker, index.Bytes())
	}
}

func checkWithin(t *testing.T, path, dir string) {
	t.Helper()
	if rel, err := filepath.Rel(dir, path); err != nil || !filepath.IsLocal(rel) {
		t.Fatalf("%q is outside %s", path, dir)
	}
}

// checkBlobs checks that the blobs are in dir, and that only those with the right content are served.
func checkBlobs(t *testing.T, blobs *Blobs, dir string) {
	for digest, locations := range blobs.locations {
		for _, l := range locations {
			checkWithin(t, l.Path, dir)
		}
		if data, err := blobs.Blob(t.Context(), digest, nil); err == nil && blake3.Sum256(data) != digest {
			t.Errorf("blob %s has the content %q", digest, data)
		}
	}
}

// checkRoundTrip checks that a record that was accepted can be written and read again without change.
func checkRoundTrip(t *testing.T, r *Record) {
	first, err := wire.EncodeLocal(r)
	if err := errors.Join(err, os.WriteFile(r.path, first, 0o600)); err != nil {
		t.Fatal(err)
	}
	again, err := Read(r.path)
	if err != nil {
		t.Fatal(err)
	}
	if second, err := wire.EncodeLocal(again); !bytes.Equal(first, second) {
		t.Errorf("the record %+v has become %+v; error %v", r, again, err)
	}
}

// checkOutputs reads and removes the outputs of a record, which must be in dir.
func checkOutputs(t *testing.T, r *Record, dir string) {
	for _, s := range r.OpenOutputs(slog.New(slog.DiscardHandler)) {
		if stored := s.Stored(); stored.Path != "" {
			checkWithin(t, stored.Path, dir)
		}
		_ = s.HandOver(io.Discard) // it may fail, but must not panic
		s.Drop()
	}
}

// A syncLog is a disk that records the sizes of the files that it syncs.
type syncLog struct {
	system.Real
	err   error
	sizes map[string]int64
}

func (d *syncLog) SyncTrees(paths ...string) error {
	if d.err != nil {
		return d.err
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		d.sizes[path] = info.Size()
	}
	return nil
}

// All files of a bundle are synced completely, also if the first try has failed.
func TestJournalIsSynced(t *testing.T) {
	dir := t.TempDir()
	job := wire.JobID{1}
	files, err := staging.OpenStore(filepath.Join(dir, "files"), 0)
	must(t, err)
	defer files.Close()
	d := &syncLog{err: errors.New("bad disk"), sizes: make(map[string]int64)}
	index := NewIndex(dir, files, job, d)
	must(t, files.Put(job, blake3.Sum256(journalBlob), journalBlob))

	r := &Record{path: filepath.Join(dir, originalName)}
	if err := r.Write(index, nil); !errors.Is(err, d.err) {
		t.Errorf("got %v from a disk that cannot sync", err)
	}
	d.err = nil
	outputs := storeJournalOutputs(t, dir, job, workerBundle().Worker)
	must(t, r.Write(index, outputs))

	blobs, err := readIndex(dir)
	must(t, err)
	blob := blobs.locations[blake3.Sum256(journalBlob)][0].Path
	for _, path := range []string{blob, outputs[0].Stored().Path, outputs[1].Stored().Path, filepath.Join(dir, indexName), r.path} {
		if d.sizes[path] == 0 {
			t.Errorf("no content of %s was synced", path)
		}
	}
}

// A hub refuses a result whose output it cannot sync, because the pilot still has it.
func TestFailedSyncOfOutput(t *testing.T) {
	dir := t.TempDir()
	d := &syncLog{err: errors.New("bad disk"), sizes: make(map[string]int64)}
	outputs := storeJournalOutputs(t, dir, wire.JobID{1}, workerBundle().Worker)

	r := &Record{path: filepath.Join(dir, originalName)}
	if err := r.Write(&Index{dir: dir, disk: d}, outputs); !errors.Is(err, d.err) || HasRecords(dir) {
		t.Errorf("got %v, want the disk's error and no record", err)
	}
}

func readIndex(dir string) (*Blobs, error) {
	blobs := NewBlobs()
	return blobs, blobs.ReadIndex(dir)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
