package spool_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

var stdout = wire.Output{Job: testJob, Rank: 2, Attempt: 1, FD: 1}

// testSink is a launcher's sink, with streams that tests can break and refuse.
type testSink struct {
	t       testing.TB
	dir     string
	sink    *spool.Sink
	wrap    func(staging.Stream) staging.Stream // wraps the pilot's end of each stream
	offline atomic.Bool
	tries   chan struct{} // receives a value for each stream that is requested while offline
	wg      sync.WaitGroup
	errs    chan error

	mu   sync.Mutex
	live []staging.Stream
}

func newTestSink(t testing.TB, o spool.SinkOptions) *testSink {
	dir := t.TempDir()
	h := &testSink{t: t, dir: dir, tries: make(chan struct{}, 1000), errs: make(chan error, 10000)}
	h.sink = spool.NewSink(testJob, openRoot(t, dir), o)
	t.Cleanup(func() { h.sink.Close(); h.wg.Wait() })
	return h
}

func (h *testSink) open(ctx context.Context) (staging.Stream, error) {
	h.mu.Lock() // ensures that disconnect breaks every stream opened before it
	defer h.mu.Unlock()
	if h.offline.Load() {
		select {
		case h.tries <- struct{}{}:
		default:
		}
		return nil, errors.New("the launcher is offline")
	}
	a, b := pair(h.t)
	h.live = append(h.live, b)
	h.wg.Go(func() {
		out, err := spool.ReadOutput(context.WithoutCancel(ctx), b)
		if err == nil {
			err = h.sink.Accept(context.WithoutCancel(ctx), b, out)
		}
		b.Close()
		h.errs <- err
	})
	if h.wrap != nil {
		return h.wrap(a), nil
	}
	return a, nil
}

// disconnect breaks all streams and refuses new ones.
func (h *testSink) disconnect() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.offline.Store(true)
	for _, s := range h.live {
		s.Close()
	}
}

// start runs a spool. It returns the worker's end of the pipe, the spool, and a channel for the result of
// Run.
func start(t testing.TB, key wire.Output, o spool.Options, open func(context.Context) (staging.Stream, error)) (*os.File, *spool.Spool, <-chan error) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	s := spool.New(key, r, o)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	over := make(chan struct{})
	go func() { defer close(over); done <- s.Run(ctx, open) }()
	t.Cleanup(func() { cancel(); w.Close(); <-over })
	return w, s, done
}

func (h *testSink) check(key wire.Output, want []byte) {
	h.t.Helper()
	name := []string{1: "stdout", 2: "stderr"}[key.FD]
	got, err := os.ReadFile(fmt.Sprintf("%s/worker-%d/%s", h.dir, key.Rank, name))
	if err != nil || !bytes.Equal(got, want) {
		h.t.Errorf("%s: %d bytes, want %d, first difference at %d, %v", name, len(got), len(want), differ(got, want), err)
	}
}

func differ(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

func TestOutput(t *testing.T) {
	for _, n := range []int{0, 1, 16 << 10, 5 << 20} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			var shown bytes.Buffer
			h := newTestSink(t, spool.SinkOptions{Tee: func(_ wire.Output, p []byte) { shown.Write(p) }})
			w, s, done := start(t, stdout, spool.Options{}, h.open)
			data := random(n)
			w.Write(data)
			w.Close()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			<-s.Done()
			<-s.Ended()
			size, ended := s.Size()
			if size != int64(n) || !ended {
				t.Errorf("Size = %d, %v; want the full size and true", size, ended)
			}
			if err := h.sink.Wait(t.Context(), stdout, size); err != nil {
				t.Fatal(err)
			}
			if err := <-h.errs; err != nil {
				t.Errorf("accept: %v", err)
			}
			h.check(stdout, data)
			if !bytes.Equal(shown.Bytes(), data) {
				t.Errorf("Tee received wrong data (%d bytes)", shown.Len())
			}
		})
	}
}

// A line reaches the launcher immediately, even if no more output follows.
func TestOutputIsPrompt(t *testing.T) {
	shown := make(chan string, 10)
	h := newTestSink(t, spool.SinkOptions{Tee: func(_ wire.Output, p []byte) { shown <- string(p) }})
	w, _, _ := start(t, stdout, spool.Options{}, h.open)
	for i := range 3 {
		line := fmt.Sprintf("line %d\n", i)
		io.WriteString(w, line)
		if got := <-shown; got != line {
			t.Errorf("Tee received %q, want the line that was just written", got)
		}
	}
}

// The output resumes correctly after a stream breaks at any byte offset.
func TestOutputResumesAtEveryBoundary(t *testing.T) {
	data := random(300)
	// Each case mostly waits for the redial, so run more at once than t.Parallel would.
	var cases errgroup.Group
	cases.SetLimit(42)
	for at := range 420 {
		cases.Go(func() error {
			t.Run(fmt.Sprint(at), func(t *testing.T) { resumeAt(t, data, at) })
			return nil
		})
	}
	cases.Wait()
}

// resumeAt passes data over a stream that breaks once.
func resumeAt(t *testing.T, data []byte, at int) {
	h := newTestSink(t, spool.SinkOptions{})
	broken := false
	h.wrap = func(s staging.Stream) staging.Stream {
		if broken {
			return s
		}
		broken = true
		return &breakingStream{s, at}
	}
	w, _, done := start(t, stdout, spool.Options{}, h.open)
	for i := 0; i < len(data); i += 50 {
		w.Write(data[i : i+50])
	}
	w.Close()
	if err := <-done; err != nil {
		t.Fatalf("broken after %d bytes: %v", at, err)
	}
	h.check(stdout, data)
	if t.Failed() {
		t.Fatalf("broken after %d bytes", at)
	}
}

func TestOutputSurvivesManyBreaks(t *testing.T) {
	t.Parallel()
	h := newTestSink(t, spool.SinkOptions{})
	n := 0
	h.wrap = func(s staging.Stream) staging.Stream { n++; return &breakingStream{s, 600<<10 + n*7919} }
	dir := t.TempDir()
	w, _, done := start(t, stdout, spool.Options{Memory: 600_000, Dir: dir, MaxSpill: 900_001}, h.open)
	data := random(9<<20 + 5)
	w.Write(data)
	w.Close()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(stdout, data)
	if n < 5 {
		t.Errorf("used only %d streams, want at least 5", n)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("spill files remain: %v", left)
	}
}

// While the launcher is offline, the spool fills its memory and its spill file, and then blocks the
// worker. No output is lost when the launcher returns.
func TestOutputSpillsThenBlocks(t *testing.T) {
	t.Parallel()
	h := newTestSink(t, spool.SinkOptions{})
	dir := t.TempDir()
	const memory, spill = 512 << 10, 1 << 20
	w, s, done := start(t, stdout, spool.Options{Memory: memory, Dir: dir, MaxSpill: spill}, h.open)
	h.disconnect()
	data := random(3 << 20)
	written := make(chan error, 1)
	go func() {
		_, err := w.Write(data)
		w.Close()
		written <- err
	}()
	waitFor(t, func() bool { n, _ := s.Size(); return n >= memory+spill })
	for range 3 { // the size must not grow during three more redials
		<-h.tries
	}
	if n, _ := s.Size(); n != memory+spill {
		t.Errorf("the spool read %d bytes, want %d", n, memory+spill)
	}
	select {
	case err := <-written:
		t.Fatalf("the worker's write did not block, error %v", err)
	default:
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("got spill files %v, want one", left)
	}
	h.offline.Store(false)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
	h.check(stdout, data)
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("spill files remain: %v", left)
	}
}

// If the spool cannot spill to disk, the worker blocks and no output is lost.
func TestOutputDiskFullAtPilot(t *testing.T) {
	h := newTestSink(t, spool.SinkOptions{})
	h.offline.Store(true)
	w, s, done := start(t, stdout, spool.Options{Memory: 512 << 10, Dir: "/nonexistent/dir"}, h.open)
	data := random(1 << 20)
	go func() { w.Write(data); w.Close() }()
	waitFor(t, func() bool { n, _ := s.Size(); return n == 512<<10 })
	h.offline.Store(false)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(stdout, data)
}

// waitFor polls a condition for which there is no channel.
func waitFor(t testing.TB, ok func() bool) {
	t.Helper()
	deadline := time.NewTimer(20 * time.Second)
	defer deadline.Stop()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatal("timed out waiting for the condition")
		}
	}
}

// After Wait, a worker that printed nothing has an empty output file. That holds even if an older attempt
// printed something, and even if no stream was opened.
func TestEmptyOutputCreatesFile(t *testing.T) {
	h := newTestSink(t, spool.SinkOptions{})
	if err := h.sink.Wait(t.Context(), stdout, 0); err != nil {
		t.Fatal(err)
	}
	h.check(stdout, nil)
	w, _, _ := start(t, stdout, spool.Options{}, h.open)
	io.WriteString(w, "the first attempt")
	if err := h.sink.Wait(t.Context(), stdout, 17); err != nil {
		t.Fatal(err)
	}
	newer := stdout
	newer.Attempt = 2
	if err := h.sink.Wait(t.Context(), newer, 0); err != nil {
		t.Fatal(err)
	}
	h.check(stdout, nil)
}

func TestOutputOlderAttempt(t *testing.T) {
	var begun []uint32
	h := newTestSink(t, spool.SinkOptions{Begun: func(_ uint32, _ uint8, attempt uint32) { begun = append(begun, attempt) }})
	w1, s1, done1 := start(t, stdout, spool.Options{}, h.open)
	io.WriteString(w1, "a longer output of the first attempt")
	if err := h.sink.Wait(t.Context(), stdout, 36); err != nil {
		t.Fatal(err)
	}
	newer := stdout
	newer.Attempt = 2
	w2, _, done2 := start(t, newer, spool.Options{}, h.open)
	io.WriteString(w2, "second")
	w2.Close()
	if err := <-done2; err != nil {
		t.Fatal(err)
	}
	if err := <-done1; !errors.Is(err, staging.ErrSuperseded) {
		t.Errorf("Run of the older attempt: got %v, want ErrSuperseded", err)
	}
	<-s1.Done()
	h.check(stdout, []byte("second"))
	if err := h.sink.Wait(t.Context(), stdout, 1); !errors.Is(err, staging.ErrSuperseded) {
		t.Errorf("Wait for the older attempt: got %v, want ErrSuperseded", err)
	}
	if fmt.Sprint(begun) != "[1 2]" {
		t.Errorf("Begun was called for the attempts %v, want [1 2]", begun)
	}
	if err := h.sink.Advance(stdout.Rank, 1); !errors.Is(err, staging.ErrSuperseded) {
		t.Errorf("Advance to the older attempt: got %v, want ErrSuperseded", err)
	}
	// An attempt that the primary has abandoned is refused even before the next attempt prints.
	if err := h.sink.Advance(stdout.Rank, 5); err != nil {
		t.Fatal(err)
	}
	newer.Attempt = 4
	_, _, done4 := start(t, newer, spool.Options{}, h.open)
	if err := <-done4; !errors.Is(err, staging.ErrSuperseded) {
		t.Errorf("Run of the abandoned attempt: got %v, want ErrSuperseded", err)
	}
}

// If the output file cannot be written, the sink reports the error, and the spool buffers the output until
// a retry succeeds.
func TestOutputCannotBeWritten(t *testing.T) {
	failed := make(chan error, 100)
	h := newTestSink(t, spool.SinkOptions{Failed: func(_ uint32, _ uint8, err error) {
		select {
		case failed <- err:
		default:
		}
	}})
	if err := os.MkdirAll(h.dir+"/worker-2/stdout", 0o755); err != nil {
		t.Fatal(err)
	}
	w, _, done := start(t, stdout, spool.Options{}, h.open)
	io.WriteString(w, "kept")
	w.Close()
	golden.Check(t, "", <-failed)
	if err := os.Remove(h.dir + "/worker-2/stdout"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(stdout, []byte("kept"))
}

// A display that blocks makes the worker block, and does not increase memory use.
func TestOutputBackPressure(t *testing.T) {
	gate := make(chan struct{})
	open := make(chan struct{})
	opened := sync.OnceFunc(func() { close(open) })
	h := newTestSink(t, spool.SinkOptions{Tee: func(wire.Output, []byte) { opened(); <-gate }})
	w, s, done := start(t, stdout, spool.Options{Memory: 512 << 10, Dir: t.TempDir()}, h.open)
	data := random(8 << 20)
	w.Write(data[:1])
	<-open // until the stream is open, the spool would spill to disk
	go func() { w.Write(data[1:]); w.Close() }()
	waitFor(t, func() bool { n, _ := s.Size(); return n >= 512<<10 })
	if n, ended := s.Size(); n != 512<<10 || ended {
		t.Errorf("the spool read %d bytes, want exactly its memory limit", n)
	}
	close(gate)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(stdout, data)
}

func TestOutputEndsWithContext(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	s := spool.New(stdout, r, spool.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	h := newTestSink(t, spool.SinkOptions{})
	go func() { done <- s.Run(ctx, h.open) }()
	io.WriteString(w, "x")
	if err := h.sink.Wait(t.Context(), stdout, 1); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	h.sink.Close()
	if err := h.sink.Wait(t.Context(), stdout, 2); err == nil {
		t.Error("Wait succeeded on a closed sink, want an error")
	}
}

func TestSinkRefusesHostileStreams(t *testing.T) {
	block := func(n uint32, b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, n), b...) }
	for name, send := range map[string][]byte{
		"giant block":               block(1<<30, nil),
		"block beyond limit":        block(256<<10+1, nil),
		"data after the last block": nil,
		"cut":                       block(100, []byte("short")),
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestSink(t, spool.SinkOptions{})
			s, err := h.open(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			wire.WriteFrame(s, &stdout)
			if _, err := wire.ReadFrame(s, 0); err != nil {
				t.Fatal(err)
			}
			if name == "data after the last block" {
				s.Write(block(0, nil))
				if err := <-h.errs; err != nil {
					t.Fatal(err)
				}
				if s, err = h.open(t.Context()); err != nil {
					t.Fatal(err)
				}
				wire.WriteFrame(s, &stdout)
				send = block(1, []byte("x"))
			}
			s.Write(send)
			s.CloseWrite()
			if err := <-h.errs; err == nil {
				t.Error("Accept succeeded, want an error")
			}
		})
	}
	h := newTestSink(t, spool.SinkOptions{})
	a, _ := pair(t)
	if err := h.sink.Accept(t.Context(), a, wire.Output{Job: wire.JobID{9}, FD: 1}); !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("output of a different job: got %v, want ErrInvalid", err)
	}
}

// An invalid reply from a sink ends the stream, and the spool continues on a new one.
func TestSpoolRefusesHostileSink(t *testing.T) {
	for name, reply := range map[string][]wire.Message{
		"resume beyond the end": {&wire.Resume{Offset: 1 << 40}},
		"ack beyond the end":    {&wire.Resume{}, &wire.Received{Offset: 1 << 40}},
		"wrong message type":    {&wire.Missing{}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestSink(t, spool.SinkOptions{})
			var replied atomic.Bool
			w, _, done := start(t, stdout, spool.Options{}, func(ctx context.Context) (staging.Stream, error) {
				if replied.Swap(true) {
					return h.open(ctx)
				}
				a, b := pair(t)
				for _, m := range reply {
					wire.WriteFrame(b, m)
				}
				return a, nil
			})
			io.WriteString(w, "true")
			w.Close()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			h.check(stdout, []byte("true"))
		})
	}
}

func TestSinkContinuesFileOfEarlierLauncher(t *testing.T) {
	for name, c := range map[string]struct {
		file, want string // the file that the new launcher finds, and its final content
		missing    int64  // the size that is reported as too short, or -1
	}{
		"complete":  {file: "before\n", want: "before\n", missing: -1},
		"power cut": {file: "bef", want: "bef\x00\x00\x00\x00", missing: 3},
	} {
		t.Run(name, func(t *testing.T) {
			first := newTestSink(t, spool.SinkOptions{})
			w, s, done := start(t, stdout, spool.Options{}, first.open)
			_, err := w.WriteString("before\n")
			if err := errors.Join(err, w.Close(), <-done); err != nil {
				t.Fatal(err)
			}

			missing := int64(-1)
			second := newTestSink(t, spool.SinkOptions{
				Missing: func(_ wire.Output, size int64) { missing = size },
				Tee:     func(_ wire.Output, p []byte) { t.Errorf("%q was received again", p) },
			})
			dir := second.dir + "/worker-2"
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/stdout", []byte(c.file), 0o600)); err != nil {
				t.Fatal(err)
			}
			if err := s.Confirm(t.Context(), second.open); err != nil {
				t.Fatal(err)
			}
			if err := second.sink.Wait(t.Context(), stdout, int64(len(c.want))); err != nil {
				t.Fatal(err)
			}

			second.check(stdout, []byte(c.want))
			if missing != c.missing {
				t.Errorf("the size %d was reported as too short, want %d", missing, c.missing)
			}
		})
	}
}
