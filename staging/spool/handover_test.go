package spool_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

func unlimited(int64) error { return nil }

// An output that is handed over to another spool arrives unchanged, whether the launcher already had none,
// part or all of it.
func TestHandOver(t *testing.T) {
	for name, c := range map[string]struct{ first, rest int }{
		"nothing delivered": {0, 3 << 20}, "partly delivered": {700 << 10, 2 << 20}, "fully delivered": {5000, 0}, "empty": {0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestSink(t, spool.SinkOptions{})
			pilot, leave := context.WithCancel(t.Context())
			defer leave()
			w, s, _ := start(t, stdout, spool.Options{Memory: 512 << 10, Dir: t.TempDir()}, func(ctx context.Context) (staging.Stream, error) {
				if pilot.Err() != nil {
					return nil, pilot.Err()
				}
				return h.open(ctx)
			})
			data := random(c.first + c.rest)
			w.Write(data[:c.first])
			if err := h.sink.Wait(t.Context(), stdout, int64(c.first)); err != nil {
				t.Fatal(err)
			}
			h.disconnect()
			w.Write(data[c.first:])
			w.Close()
			<-s.Ended()
			var sent bytes.Buffer
			if err := s.HandOver(&sent); err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			taken, err := spool.TakeOver(&sent, stdout, int64(len(data)), dir, unlimited, nil)
			if err != nil {
				t.Fatal(err)
			}
			leave()
			open := func(ctx context.Context) (staging.Stream, error) { return h.open(ctx) }
			if err := taken.Deliver(t.Context(), open); err == nil {
				t.Error("Deliver succeeded while the launcher was offline")
			}
			h.offline.Store(false)
			if err := taken.Deliver(t.Context(), open); err != nil {
				t.Fatal(err)
			}
			h.check(stdout, data)
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("files remain after Deliver: %v, error %v", left, err)
			}
		})
	}
}

// TakeOver rejects malformed input and removes its temporary file.
func TestTakeOverRejectsMalformedInput(t *testing.T) {
	block := func(off uint64, n uint32, data ...byte) []byte {
		b := binary.BigEndian.AppendUint64(nil, off)
		return append(binary.BigEndian.AppendUint32(b, n), data...)
	}
	for name, in := range map[string][]byte{
		"nothing":           nil,
		"truncated":         block(0, 5, 1, 2),
		"beyond the end":    block(8, 3, 1, 2, 3),
		"a large block":     block(0, 1<<30),
		"a large offset":    block(1<<63, 1, 1),
		"backwards":         append(block(4, 2, 1, 2), block(5, 1, 1)...),
		"ends too early":    append(block(0, 2, 1, 2), block(2, 0)...),
		"missing end block": block(0, 10, make([]byte, 10)...),
	} {
		dir := t.TempDir()
		if _, err := spool.TakeOver(bytes.NewReader(in), stdout, 10, dir, unlimited, nil); err == nil {
			t.Errorf("%s: TakeOver accepted the input", name)
		}
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%s: files remain: %v", name, left)
		}
	}
}
