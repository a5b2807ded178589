package staging_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// sample builds a set of about 10 MiB that contains two identical files.
func sample(t testing.TB) (*staging.Built, []byte) {
	skip.UnlessSymlinks(t)
	dir := t.TempDir()
	big := random(5<<20 + 77)
	write(t, dir+"/in/big", big, 0o644)
	write(t, dir+"/in/copy", big, 0o444)
	write(t, dir+"/in/sub/run", []byte("#!/bin/sh\n"), 0o755)
	write(t, dir+"/in/empty", nil, 0o600)
	symlink(t, "sub/run", dir+"/in/link")
	return build(t, staging.Input{Src: dir + "/in", Dst: "."}), big
}

func TestFetchAndMaterialize(t *testing.T) {
	set, big := sample(t)
	store := openStore(t, 0)
	p := serving(t, set)
	r := request(p, set.Name())
	var last, total int64
	r.Progress = func(d, n int64) {
		last = d
		total = n
	}
	if err := store.Fetch(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if want := int64(2*len(big) + 10); last != want || total != want {
		t.Errorf("progress ends at %d of %d, want %d", last, total, want)
	}
	opened := p.opened.Load()
	if err := store.Fetch(t.Context(), r); err != nil || p.opened.Load() != opened {
		t.Errorf("the second Fetch failed or opened a stream: %v", err)
	}

	dir := t.TempDir()
	root := openRoot(t, dir)
	for range 2 { // the second attempt finds the files of the first
		if err := staging.Materialize(t.Context(), set.Name(), store, root); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string][]byte{"big": big, "copy": big, "link": []byte("#!/bin/sh\n"), "empty": nil} {
		if got, err := os.ReadFile(dir + "/" + name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has wrong content (%d bytes), error %v", name, len(got), err)
		}
	}
	if fi, err := os.Stat(dir + "/sub/run"); err != nil || fi.Mode().Perm() != 0o755 {
		t.Errorf("sub/run has mode %v, want 0755; error %v", fi.Mode(), err)
	}
	if fi, err := os.Stat(dir + "/copy"); err != nil || fi.Mode().Perm() != 0o444 {
		t.Errorf("copy has mode %v, want 0444; error %v", fi.Mode(), err)
	}
	// A worker's changes to its copy do not affect other workers.
	write(t, dir+"/big", []byte("changed"), 0o644)
	other := t.TempDir()
	if err := staging.Materialize(t.Context(), set.Name(), store, openRoot(t, other)); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(other + "/big"); !bytes.Equal(got, big) {
		t.Error("a worker's change reached another worker")
	}
}

// breakingStream is a stream that breaks after a given number of bytes have been written.
type breakingStream struct {
	staging.Stream
	left int
}

func (c *breakingStream) Write(p []byte) (int, error) {
	if len(p) > c.left {
		c.Stream.Write(p[:c.left])
		c.Stream.Close()
		return c.left, io.ErrClosedPipe
	}
	c.left -= len(p)
	return c.Stream.Write(p)
}

func TestFetchResumes(t *testing.T) {
	set, big := sample(t)
	store := openStore(t, 0)
	p := serving(t, set)
	p.wrap = func(s staging.Stream) staging.Stream { return &breakingStream{s, 2<<20 + 100} }
	var high int64
	r := request(p, set.Name())
	r.Progress = func(d, _ int64) {
		if d < high {
			t.Errorf("progress decreased from %d to %d", high, d)
		}
		high = d
	}
	if err := store.Fetch(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if n := p.opened.Load(); n < 3 || n > 8 {
		t.Errorf("used %d streams for %d bytes with a break after each 2 MiB, want 3 to 8", n, len(big))
	}
}

// corruptSource is a Source that serves corrupt data of the correct size.
type corruptSource struct{ staging.Source }

func (l corruptSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	b, err := l.Source.Blob(ctx, d, buf)
	if err == nil && len(b) > 1000 {
		b = bytes.Clone(b)
		b[500]++
	}
	return b, err
}

func TestFetchDropsCorruptHolder(t *testing.T) {
	set, _ := sample(t)
	corrupted := serving(t, corruptSource{set})
	healthy := serving(t, set)
	r := request(healthy, set.Name())
	r.Holders = []wire.NodeID{{0xba}, {1}}
	r.Open = func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
		if id == r.Holders[0] {
			return corrupted.open(ctx, id)
		}
		return healthy.open(ctx, id)
	}
	store := openStore(t, 0)
	if err := store.Fetch(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if n := corrupted.opened.Load(); n > 2 {
		t.Errorf("opened %d streams to the corrupt holder, want at most 2", n)
	}
	// If there is no other holder, the error names the corrupt one.
	r.Holders = r.Holders[:1]
	err := openStore(t, 0).Fetch(t.Context(), r)
	if !errors.Is(err, staging.ErrWrongBytes) || !strings.Contains(err.Error(), r.Holders[0].String()) {
		t.Errorf("got %v, want ErrWrongBytes with the holder's ID", err)
	}
}

func TestFetchNeedsPermission(t *testing.T) {
	set, _ := sample(t)
	r := request(serving(t, set), set.Name())
	r.Job = wire.JobID{9}
	err := openStore(t, 0).Fetch(t.Context(), r)
	if err == nil || !strings.Contains(err.Error(), staging.ErrNotHeld.Error()) {
		t.Errorf("got %v, want the holder's ErrNotHeld", err)
	}
}

// The holder is gone. Its successor refuses the first request.
func TestFetchFromSuccessor(t *testing.T) {
	set, _ := sample(t)
	var asked atomic.Bool
	next := &peer{t: t, lookup: func(wire.JobID) (staging.Source, error) {
		if !asked.Swap(true) {
			return nil, staging.ErrNotHeld
		}
		return set, nil
	}}
	successor := wire.NodeID{2}

	r := request(next, set.Name())
	r.Timeout = time.Minute
	r.Successor = func() wire.NodeID { return successor }
	r.Open = func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
		if id != successor {
			return nil, io.ErrClosedPipe
		}
		return next.open(ctx, id)
	}
	if err := openStore(t, 0).Fetch(t.Context(), r); err != nil {
		t.Error(err)
	}
}

func TestFetchSkipsUnresponsiveHolder(t *testing.T) {
	set, _ := sample(t)
	healthy := serving(t, set)
	r := request(healthy, set.Name())
	r.Stall = 50 * time.Millisecond
	r.Holders = []wire.NodeID{{7}, {1}}
	r.Open = func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
		if id == r.Holders[0] {
			a, _ := pair(t)
			return a, nil
		}
		return healthy.open(ctx, id)
	}
	if err := openStore(t, 0).Fetch(t.Context(), r); err != nil {
		t.Error(err)
	}
	r.Holders = r.Holders[:1]
	r.Timeout = 100 * time.Millisecond
	if err := openStore(t, 0).Fetch(t.Context(), r); !errors.Is(err, staging.ErrIdle) {
		t.Errorf("got %v, want ErrIdle", err)
	}
}

// An awaitedContext reports that a function begins to wait for it.
type awaitedContext struct {
	context.Context
	awaited func()
}

func (c awaitedContext) Done() <-chan struct{} {
	c.awaited()
	return c.Context.Done()
}

func TestFetchIsShared(t *testing.T) {
	set, _ := sample(t)
	store := openStore(t, 0)
	p := serving(t, set)
	r := request(p, set.Name())
	entered := make(chan struct{})
	release := make(chan struct{})
	var once sync.Once
	r.Open = func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
		once.Do(func() { close(entered) })
		<-release
		return p.open(ctx, id)
	}
	// The first caller cancels its fetch. The other callers are not affected.
	first, cancel := context.WithCancel(t.Context())
	firstErr := make(chan error)
	go func() { err := store.Fetch(first, r); firstErr <- err }()
	<-entered
	var progress [8]atomic.Int64
	var wg sync.WaitGroup
	joined := make(chan struct{}, len(progress))
	for i := range progress {
		r := r
		r.Progress = func(done, _ int64) { progress[i].Store(done) }
		wg.Go(func() {
			ctx := awaitedContext{t.Context(), sync.OnceFunc(func() { joined <- struct{}{} })}
			if err := store.Fetch(ctx, r); err != nil {
				t.Error(err)
			}
		})
	}
	for range progress {
		<-joined
	}
	cancel()
	if err := <-firstErr; !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled Fetch: got %v, want context.Canceled", err)
	}
	close(release)
	wg.Wait()
	if n := p.opened.Load(); n > 4 {
		t.Errorf("opened %d streams for one set, want at most 4", n)
	}
}

func TestStoreLimit(t *testing.T) {
	set, _ := sample(t)
	store := openStore(t, 3<<20)
	err := store.Fetch(t.Context(), request(serving(t, set), set.Name()))
	if !errors.Is(err, staging.ErrFull) {
		t.Fatalf("got %v, want ErrFull", err)
	}
	if store.Used() > 3<<20 {
		t.Errorf("the store uses %d bytes, more than its limit", store.Used())
	}
	if err := store.Drop(testJob); err != nil || store.Used() != 0 {
		t.Errorf("after Drop: %d bytes used, error %v", store.Used(), err)
	}
}

func TestStore(t *testing.T) {
	data := []byte("chunk")
	dir := t.TempDir() + "/s"
	s, err := staging.OpenStore(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	if fi, _ := os.Stat(dir); fi.Mode().Perm() != 0o700 && runtime.GOOS != "windows" {
		t.Errorf("the store's directory has mode %v, want 0700", fi.Mode())
	}
	d := wire.Digest(blake3.Sum256(data))
	one := wire.JobID{1}
	two := wire.JobID{2}
	if err := s.Put(one, d, []byte("chunq")); !errors.Is(err, staging.ErrWrongBytes) {
		t.Errorf("Put of corrupt data: got %v, want ErrWrongBytes", err)
	}
	for _, job := range []wire.JobID{one, two, one} {
		if err := s.Put(job, d, data); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Flush(one); err != nil {
		t.Fatal(err)
	}
	if s.Used() != int64(len(data)) {
		t.Errorf("the store uses %d bytes, want one copy of the chunk", s.Used())
	}
	s.Drop(one)
	if b, err := s.Blob(t.Context(), d, nil); err != nil || !bytes.Equal(b, data) {
		t.Errorf("Blob after one of two jobs was dropped: %d bytes, error %v", len(b), err)
	}
	// Corruption on the disk is detected.
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		write(t, dir+"/"+f.Name(), make([]byte, len(data)), 0o600)
	}
	if _, err := s.Blob(t.Context(), d, nil); !errors.Is(err, staging.ErrWrongBytes) {
		t.Errorf("Blob of a damaged chunk: got %v, want ErrWrongBytes", err)
	}
	s.Drop(two)
	if _, err := s.Blob(t.Context(), d, nil); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("Blob after both jobs were dropped: got %v, want ErrNotHeld", err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 || s.Used() != 0 {
		t.Errorf("after both jobs were dropped: files %v, %d bytes used", left, s.Used())
	}
	// Opening a store removes the files of an earlier process.
	if err := errors.Join(s.Close(), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/new-x", []byte("half"), 0o600)
	s, err = staging.OpenStore(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("files remain after reopening: %v", left)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat after Close: got %v, want ErrNotExist", err)
	}
}

func TestServeRejectsHostileRequests(t *testing.T) {
	set, _ := sample(t)
	lib := new(staging.Library)
	lib.Add(testJob, set)
	full := &wire.Want{Job: testJob, Digests: make([]wire.Digest, 1024)}
	for i := range full.Digests {
		full.Digests[i] = set.Root()
	}
	for name, send := range map[string]func(w io.Writer){
		"garbage":            func(w io.Writer) { w.Write([]byte("GET / HTTP/1.1\r\n\r\n")) },
		"wrong message type": func(w io.Writer) { wire.WriteFrame(w, &wire.Received{}) },
		"request flood": func(w io.Writer) {
			for range 64 { // the replies are not read, so they fill the stream
				if wire.WriteFrame(w, full) != nil {
					return
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t)
			done := make(chan error, 1)
			go func() { done <- staging.Serve(t.Context(), b, lib.Lookup) }()
			go send(a)
			if err := <-done; !errors.Is(err, wire.ErrInvalid) {
				t.Errorf("got %v, want ErrInvalid", err)
			}
		})
	}
}

func TestServeEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	_, b := pair(t)
	done := make(chan error, 1)
	go func() { done <- staging.Serve(ctx, b, new(staging.Library).Lookup) }()
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}
