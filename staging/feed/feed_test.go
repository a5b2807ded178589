package feed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// A testStream fails after it has read a number of bytes. That looks like an ordinary end of the stream.
type testStream struct {
	net.Conn
	from io.Reader
}

func (s testStream) Read(p []byte) (int, error) { return s.from.Read(p) }
func (s testStream) Reset()                     { s.Close() }

// A program collects its input, up to a limit.
type program struct {
	limit  int
	got    bytes.Buffer
	sawEnd bool

	opened   int   // the number of streams
	accepted bool  // the source has agreed to send
	err      error // the first error of Serve
}

func (p *program) Write(data []byte) (int, error) {
	n, _ := p.got.Write(data[:min(len(data), p.limit-p.got.Len())])
	if n < len(data) {
		return n, io.ErrClosedPipe
	}
	return n, nil
}

func (p *program) Close() error {
	p.sawEnd = true
	return nil
}

const unlimited = 1 << 30

// run feeds a program that reads at most limit bytes, for at most an hour. Each stream breaks after perStream bytes.
func run(t *testing.T, s *Source, limit int, perStream int64) *program {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	p := &program{limit: limit}
	var serving sync.WaitGroup

	r := Receiver{To: p, Accepted: func() { p.accepted = true }, Log: slog.New(slog.DiscardHandler)}
	r.Open = func(ctx context.Context, offset int64) (Stream, error) {
		serving.Wait()
		p.opened++
		near, far := net.Pipe()
		serving.Go(func() {
			err := s.Serve(ctx, testStream{near, near}, offset)
			if p.err == nil {
				p.err = err
			}
		})
		return testStream{far, io.LimitReader(far, perStream)}, nil
	}
	r.Run(ctx)
	serving.Wait()
	return p
}

func start(t *testing.T, pipe io.Reader, limit int64) (s *Source, path string) {
	path = filepath.Join(t.TempDir(), "stdin")
	s, err := NewSource(pipe, path, limit)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s, path
}

func random(size int) []byte {
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func (p *program) expect(t *testing.T, want []byte) {
	t.Helper()
	if !bytes.Equal(p.got.Bytes(), want) || !p.sawEnd {
		t.Errorf("got %d bytes, end = %v, error %v; want the %d bytes of the input and its end", p.got.Len(), p.sawEnd, p.err, len(want))
	}
}

func TestBrokenStreamsAreResumed(t *testing.T) {
	input := random(window + 5<<20)
	for _, limit := range []int64{0, 3<<20 + 1, unlimited} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := start(t, bytes.NewReader(input), limit)
			if !s.IsAwaited() {
				t.Error("the input is not awaited before it is sent")
			}

			// The first limit cuts a stream between two frames, and the second one within a frame.
			perStream := headerSize + 2*(headerSize+maxFrame) + limit%2*100
			run(t, s, unlimited, perStream).expect(t, input)

			size, isComplete := s.Size()
			if size != int64(len(input)) || !isComplete {
				t.Errorf("limit %d: Size = %d, %t; want %d, true", limit, size, isComplete, len(input))
			}
			if s.IsAwaited() {
				t.Errorf("limit %d: the input is still awaited", limit)
			}
		})
	}
}

func TestRestart(t *testing.T) {
	const limit = 4 << 20
	input := random(3 * limit)
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, bytes.NewReader(input), limit)
		run(t, s, limit, unlimited)
		run(t, s, unlimited, unlimited).expect(t, input)

		p := run(t, s, unlimited, unlimited)
		if p.accepted || p.sawEnd {
			t.Errorf("a restart beyond the limit: accepted = %v, end = %v; want neither", p.accepted, p.sawEnd)
		}
		if !errors.Is(p.err, ErrNotKept) || !s.IsAwaited() {
			t.Errorf("a restart beyond the limit: error %v, awaited = %v", p.err, s.IsAwaited())
		}
	})
}

func TestBackPressure(t *testing.T) {
	const read = 5 << 20
	synctest.Test(t, func(t *testing.T) {
		pipe, writer := io.Pipe()
		defer writer.Close()
		s, _ := start(t, io.MultiReader(pipe, io.LimitReader(rand.NewChaCha8([32]byte{}), 4*window)), unlimited)
		time.AfterFunc(time.Second, func() { writer.Close() }) // the receiver has asked by then

		run(t, s, read, unlimited)
		synctest.Wait()
		if size, isComplete := s.Size(); size > read+window+maxFrame || isComplete {
			t.Errorf("the source has read %d bytes for a program that has read %d", size, read)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, io.LimitReader(rand.NewChaCha8([32]byte{}), 4*window), 100)
		for _, read := range []int{0, 2 * window} {
			if read > 0 {
				run(t, s, read, unlimited)
			}
			synctest.Wait()
			if held := s.tail.Len(); held > window+maxFrame {
				t.Errorf("the source holds %d bytes after a program has read %d", held, read)
			}
		}
	})
}

func TestIdlePipeKeepsItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipe, writer := io.Pipe()
		s, _ := start(t, pipe, unlimited)
		time.AfterFunc(10*silence, func() { writer.Close() })

		p := run(t, s, unlimited, unlimited)
		p.expect(t, nil)
		if p.opened != 1 {
			t.Errorf("%d streams were opened, want 1", p.opened)
		}
	})
}

func TestSilentStreamIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), silence*3/2)
		defer cancel()
		p := new(program)
		r := Receiver{To: p, Log: slog.New(slog.DiscardHandler)}
		r.Open = func(context.Context, int64) (Stream, error) {
			p.opened++
			conn, _ := net.Pipe()
			return testStream{conn, conn}, nil
		}

		r.Run(ctx)
		if p.opened != 2 || p.sawEnd {
			t.Errorf("%d streams were opened, end = %v; want 2 and no end", p.opened, p.sawEnd)
		}
	})
}

func TestFailedPipeHasNoEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipe, writer := io.Pipe()
		s, _ := start(t, io.MultiReader(bytes.NewReader(random(100)), pipe), unlimited)
		time.AfterFunc(time.Second, func() { writer.CloseWithError(iotest.ErrTimeout) })

		p := run(t, s, unlimited, unlimited)
		if p.sawEnd || !errors.Is(p.err, iotest.ErrTimeout) {
			t.Errorf("end = %v, error %v; want the pipe's error and no end", p.sawEnd, p.err)
		}
		if s.IsInFile() {
			t.Error("the file counts as the whole input")
		}
	})
}

func TestReopen(t *testing.T) {
	input := random(1000)
	for name, c := range map[string]struct {
		limit int64
		save  bool
		works bool
	}{
		"saved":     {1000, true, true},
		"not saved": {1000, false, false},
		"too large": {999, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			first, path := start(t, bytes.NewReader(input), c.limit)
			<-first.Ended()
			if c.save {
				if err := first.Save(); err != nil {
					t.Fatal(err)
				}
			}

			s := Reopen(path)
			defer s.Close()
			if s.IsAwaited() == c.works {
				t.Errorf("%s: awaited = %v", name, s.IsAwaited())
			}
			p := run(t, s, unlimited, unlimited)
			if c.works {
				p.expect(t, input)
			} else if p.sawEnd || !errors.Is(p.err, ErrNotKept) {
				t.Errorf("%s: end = %v, error %v; want ErrNotKept and no end", name, p.sawEnd, p.err)
			}
		})
	}
}
