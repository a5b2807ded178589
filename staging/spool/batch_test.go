package spool_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// A worker of a large job has an open stream only while it has output to send.
func TestOutputInBatches(t *testing.T) {
	h := newTestSink(t, spool.SinkOptions{})
	o := spool.Options{Pause: time.Hour}
	silent, _, done := start(t, wire.Output{Job: testJob, Attempt: 1, FD: 2}, o, h.open)
	silent.Close()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	w, _, done := start(t, stdout, o, h.open)
	w.WriteString("first\n")
	<-h.errs // wait until the first stream has ended
	h.check(stdout, []byte("first\n"))
	for range 100 {
		w.WriteString("more\n")
	}
	w.Close()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(stdout, []byte("first\n"+strings.Repeat("more\n", 100)))
	if len(h.live) != 2 {
		t.Errorf("%d streams, want one for the first line and one for the rest", len(h.live))
	}
}

// A slow launcher does not block a worker that sends batches, as long as its spool has room.
func TestBatchesSpill(t *testing.T) {
	slow := make(chan struct{})
	h := newTestSink(t, spool.SinkOptions{Tee: func(wire.Output, []byte) { <-slow }})
	w, _, done := start(t, stdout, spool.Options{Pause: time.Hour, Memory: 1 << 20, Dir: t.TempDir()}, h.open)
	text := bytes.Repeat([]byte("line 1\n"), 1<<20)
	w.SetWriteDeadline(time.Now().Add(time.Minute))
	_, err := w.Write(text)
	w.Close()
	close(slow)
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	h.check(stdout, text)
}
