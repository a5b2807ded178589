package hub

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A testStorage is a storage that records its warnings, on a disk whose free space the test sets.
type testStorage struct {
	*storage
	t         *testing.T
	freeBytes int64
	warnings  []wire.Limit
}

func newTestStorage(t *testing.T, quota int64) *testStorage {
	dir := t.TempDir()
	st := &testStorage{t: t, freeBytes: 2 * quota}
	st.storage = &storage{
		path:    func(name string) string { return filepath.Join(dir, name) },
		free:    func() (int64, error) { return st.freeBytes, nil },
		library: new(staging.Library),
		warn:    func(r wire.LimitReached) { st.warnings = append(st.warnings, r.Limit) },
		log:     slog.New(slog.DiscardHandler),
	}
	t.Cleanup(func() {
		st.close()
		if left, _ := os.ReadDir(dir); len(left) > 0 || st.used != 0 {
			t.Errorf("after close, %v remain and %d bytes are used", left, st.used)
		}
	})
	return st
}

// filled returns a new lease with n bytes.
func (st *testStorage) filled(c content, n int64) *lease {
	st.t.Helper()
	l := st.newLease(c)
	if err := errors.Join(l.Reserve(n), os.Mkdir(l.dir, 0o700)); err != nil {
		st.t.Fatal(err)
	}
	return l
}

func (st *testStorage) refuses(c content, n int64) {
	st.t.Helper()
	if err := st.newLease(c).Reserve(n); !errors.Is(err, disk.ErrFull) {
		st.t.Errorf("reserve %d bytes of content %d: got %v, want ErrFull", n, c, err)
	}
}

func (st *testStorage) checkWarnings(want ...wire.Limit) {
	st.t.Helper()
	if !slices.Equal(st.warnings, want) {
		st.t.Errorf("got the warnings %v, want %v", st.warnings, want)
	}
	st.warnings = nil
}

func TestStorageEvictsByPriority(t *testing.T) {
	st := newTestStorage(t, 100)
	leases := []*lease{
		st.filled(contentInputs, 30),
		st.filled(contentInputs, 30),
		st.filled(contentCheckpoints, 30),
	}
	checkEnded := func(want ...bool) {
		t.Helper()
		st.removing.Wait()
		for i, l := range leases {
			if _, err := os.Stat(l.dir); l.ended() != want[i] || (err != nil) != want[i] {
				t.Errorf("lease %d: ended is %v and stat returns %v, want ended %v", i, l.ended(), err, want[i])
			}
		}
	}

	// Nothing is evicted for files that would not fit anyway.
	st.refuses(contentInputs, 11)
	st.refuses(contentResults, 71)
	checkEnded(false, false, false)
	st.checkWarnings(wire.LimitHeldResults)

	st.filled(contentResults, 10)
	checkEnded(false, false, false)
	st.checkWarnings()

	st.filled(contentResults, 30)
	checkEnded(false, true, false)
	st.checkWarnings(wire.LimitCachedInputs)

	st.filled(contentCheckpoints, 30)
	st.refuses(contentCheckpoints, 1)
	st.refuses(contentResults, 1)
	checkEnded(true, true, false)
	st.checkWarnings(wire.LimitCachedInputs, wire.LimitHeldCheckpoints, wire.LimitHeldResults)
}

func TestStorageQuotaFollowsFreeSpace(t *testing.T) {
	st := newTestStorage(t, 100)
	st.filled(contentResults, 60)
	st.refuses(contentResults, 41) // the 60 bytes have not been written

	st.freeBytes -= 60
	st.refuses(contentResults, 41)

	st.freeBytes -= 40 // another program writes
	st.refuses(contentResults, 21)
	st.filled(contentResults, 20)

	st.freeBytes = 1000
	st.filled(contentResults, 400)
}

func TestPromisedBytesCountOnce(t *testing.T) {
	st := newTestStorage(t, 100)
	job := wire.JobID{1}
	l := st.newLease(contentResults)
	files, err := l.openStore(t.Context(), job)
	if err != nil {
		t.Fatal(err)
	}
	put := func(n int) error {
		data := make([]byte, n)
		return files.Put(job, blake3.Sum256(data), data)
	}

	settle, err := l.promise(90)
	if err != nil {
		t.Fatal(err)
	}
	st.refuses(contentResults, 11)
	if err := put(60); err != nil {
		t.Errorf("store promised bytes: %v", err)
	}
	if err := put(41); !errors.Is(err, disk.ErrFull) {
		t.Errorf("store more bytes than the quota: got %v, want ErrFull", err)
	}

	settle()
	if st.used != 60 {
		t.Errorf("%d bytes are used after the download, want 60", st.used)
	}
	if err := files.Drop(job); err != nil || st.used != 0 {
		t.Errorf("%d bytes are used after Drop, error %v", st.used, err)
	}
}

func TestEvictionWaitsForUsers(t *testing.T) {
	st := newTestStorage(t, 100)
	l := st.filled(contentInputs, 100)
	err := l.use(t.Context(), func(ctx context.Context) error {
		st.filled(contentResults, 1)
		<-ctx.Done()
		return errors.Join(context.Cause(ctx), os.WriteFile(filepath.Join(l.dir, "late"), nil, 0o600))
	})
	if !errors.Is(err, errEvicted) || errors.Is(err, os.ErrNotExist) {
		t.Errorf("use returned %v, want only errEvicted", err)
	}
}

func TestTaskBlocksCountAgainstQuota(t *testing.T) {
	const size = 300 << 10
	file := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(file, bytes.Repeat([]byte{1}, size), 0o600); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: file, Dst: "7/input"}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	source := &countedSource{Source: set}
	open := func(context.Context, wire.NodeID) (staging.Stream, error) {
		near, far := net.Pipe()
		go staging.Serve(t.Context(), pipeStream{far}, func(wire.JobID) (staging.Source, error) { return source, nil })
		return pipeStream{near}, nil
	}
	request := staging.Request{Set: set.Name(), Holders: []wire.NodeID{{1}}, Open: open}

	st := newTestStorage(t, size*3/2)
	for _, want := range []error{nil, disk.ErrFull} {
		block := &taskBlock{lease: st.newLease(contentInputs), tasks: 1}
		err := block.fetch(t.Context(), request, new(staging.Seen))
		if !errors.Is(err, want) || st.used < size {
			t.Errorf("fetch returned %v with %d bytes in use, want %v and at least %d", err, st.used, want, size)
		}
	}

	// A file of several blocks is downloaded once.
	st = newTestStorage(t, 10*size)
	source.bytes.Store(0)
	var seen staging.Seen
	for range 3 {
		block := &taskBlock{lease: st.newLease(contentInputs), tasks: 1}
		if err := block.fetch(t.Context(), request, &seen); err != nil {
			t.Fatal(err)
		}
	}
	got := source.bytes.Load()
	most := set.Payload() * 3 / 2
	if got > most {
		t.Errorf("three blocks downloaded %d bytes, want at most %d", got, most)
	}
}

// A countedSource counts the bytes that it serves.
type countedSource struct {
	staging.Source
	bytes atomic.Int64
}

func (s *countedSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	data, err := s.Source.Blob(ctx, d, buf)
	s.bytes.Add(int64(len(data)))
	return data, err
}

// A task must not start without its files, which would look like a task that has none.
func TestEvictedInputsAreNotPrepared(t *testing.T) {
	st := newTestStorage(t, 100)
	s := &jobCache{tasks: map[uint32]*taskBlock{7: {lease: st.filled(contentInputs, 100), tasks: 1}}}
	share := []wire.Range{{First: 7, Count: 1}}
	if _, err := s.prepare(t.Context(), share); err != nil || len(s.missing(share)) > 0 {
		t.Fatalf("a cached task is missing, error %v", err)
	}

	st.filled(contentResults, 1)
	if _, err := s.prepare(t.Context(), share); !errors.Is(err, errEvicted) {
		t.Errorf("prepare returned %v, want errEvicted", err)
	}
	if got := s.missing(share); !slices.Equal(got, []uint32{7}) {
		t.Errorf("the missing tasks are %v, want 7", got)
	}
}
