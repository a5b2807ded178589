package process

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func openPaced(t *testing.T) (*pacedPipe, *os.File) {
	t.Helper()
	r, w, err := pipe("test")
	if err != nil {
		t.Fatal(err)
	}
	reader := newPacedPipe(r)
	writer := os.NewFile(uintptr(w), "test")
	t.Cleanup(func() { reader.Close(); writer.Close() })
	return reader, writer
}

// countPauses passes data through a pipe several times, and returns the number of reads that have paused.
func countPauses(t *testing.T, r *pacedPipe, w *os.File, size, times int) (pauses int) {
	t.Helper()
	buf := make([]byte, pipeMin)
	for i := range times {
		data := bytes.Repeat([]byte{byte(i)}, size)
		if _, err := w.Write(data); err != nil {
			t.Fatal(err)
		}

		before := r.file
		n, err := r.Read(buf)
		if err != nil || !bytes.Equal(buf[:n], data) {
			t.Fatalf("read %d of %d bytes: %v", n, size, err)
		}
		if r.file != before {
			pauses++
		}
	}
	return pauses
}

func TestPausesOnlyForSmallWrites(t *testing.T) {
	r, w := openPaced(t)
	if size, _ := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0); size < pipeMin {
		t.Skip("the user's quota for pipes is exhausted")
	}

	for _, step := range []struct {
		name                string
		size, times, pauses int
	}{
		{"a program with a buffer", 4096, 2 * smallReads, 0},
		{"a few lines", 20, smallReads, 0},
		{"further lines", 20, 3, 3},
		{"the lines of a whole pause", 4096, 3, 3},
		{"a writer that could fill the pipe", pipeMin / 2, 3, 1},
	} {
		if got := countPauses(t, r, w, step.size, step.times); got != step.pauses {
			t.Errorf("%s: %d pauses, want %d", step.name, got, step.pauses)
		}
	}
}

// Once the user's quota for pipes is exhausted, a pipe holds so little that pauses would stop a fast writer.
func TestFullSmallPipeEndsPauses(t *testing.T) {
	r, w := openPaced(t)
	size, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, os.Getpagesize())
	if err != nil {
		t.Fatal(err)
	}

	countPauses(t, r, w, 1, smallReads)
	if got := countPauses(t, r, w, size, 3); got != 1 {
		t.Errorf("%d pauses, want 1", got)
	}
}

// A pause replaces the descriptor, which must not undo an interruption.
func TestPauseKeepsInterruption(t *testing.T) {
	r, w := openPaced(t)
	countPauses(t, r, w, 1, smallReads+1)
	r.interrupt()
	w.WriteString("late")
	if _, err := r.Read(make([]byte, 10)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want the deadline's error", err)
	}
}

// A process may end just after a pause has replaced the descriptor. Its last output is then still in the pipe.
func TestLastOutputAfterPause(t *testing.T) {
	r, w, err := pipe("test")
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(w)
	copied, to := io.Pipe()
	p := &Process{done: make(chan struct{})}
	paced := outputPipe{r, to}.copyUntilDone(p)

	for range smallReads {
		unix.Write(w, []byte("a"))
		copied.Read(make([]byte, 1))
	}
	unix.Write(w, []byte("bc"))
	copied.Read(make([]byte, 1)) // the copying has paused once, and now waits to deliver the second byte

	unix.Write(w, []byte("last"))
	paced.interrupt()
	close(p.done)
	go func() {
		p.copying.Wait()
		to.Close()
	}()
	if rest, _ := io.ReadAll(copied); string(rest) != "clast" {
		t.Errorf("the output ends with %q, want clast", rest)
	}
}

// After Close, the number of the descriptor may belong to another file.
func TestNoPauseAfterClose(t *testing.T) {
	r, w := openPaced(t)
	countPauses(t, r, w, 1, smallReads+1)
	other, writer := openPaced(t)
	writer.WriteString("other")

	r.Close()
	r.fd = other.fd
	if _, err := r.Read(make([]byte, 10)); !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v, want the error of a closed file", err)
	}
}
