package spool_test

import (
	"bytes"
	"io"
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// FuzzSink sends arbitrary bytes as an output stream. The sink must never write more bytes than were sent.
func FuzzSink(f *testing.F) {
	f.Add([]byte{0, 0, 0, 3, 'a', 'b', 'c', 0, 0, 0, 0})
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 1, 'x'})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0, 4, 0, 1, 'x'})
	dir := f.TempDir()
	root, err := os.OpenRoot(dir)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { root.Close() })
	f.Fuzz(func(t *testing.T, data []byte) {
		var shown int
		k := spool.NewSink(testJob, root, spool.SinkOptions{Tee: func(_ wire.Output, p []byte) { shown += len(p) }})
		err := k.Accept(t.Context(), fixedStream{bytes.NewReader(data), io.Discard}, stdout)
		k.Close()
		fi, serr := os.Stat(dir + "/worker-2/stdout")
		if serr != nil {
			t.Fatal(serr)
		}
		if fi.Size() != int64(shown) || shown > len(data) || (err == nil && len(data) < 4) {
			t.Errorf("%d bytes sent, %d shown, %d in the file: %v", len(data), shown, fi.Size(), err)
		}
	})
}

// fixedStream is a stream whose input is fixed in advance.
type fixedStream struct {
	io.Reader
	io.Writer
}

func (fixedStream) Close() error      { return nil }
func (fixedStream) CloseWrite() error { return nil }
