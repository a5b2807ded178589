package compress

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// link is a writer with a fake clock. Each block advances the clock by a fixed time, and so does each
// reading of the clock.
type link struct {
	bytes.Buffer
	now  time.Time
	each time.Duration
}

func (l *link) Write(p []byte) (int, error) {
	l.now = l.now.Add(l.each)
	return l.Buffer.Write(p)
}

func TestCompressesOnlyWhenFaster(t *testing.T) {
	text := bytes.Repeat([]byte("0.25,17,setosa\n"), 600_000)
	noise := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for _, c := range []struct {
		name        string
		data        []byte
		each        time.Duration
		least, most float64 // bounds on the bytes sent, as a fraction of the input
	}{
		{"text", text, time.Second, 0, 0.01},
		{"noise", noise, time.Second, 1, 1.001},
		{"text after noise", slices.Concat(noise, text), time.Second, 0.1, 0.25},
		{"text on a link faster than the encoder", text, -time.Millisecond, 0.5, 1},
	} {
		l := &link{now: time.Unix(0, 0), each: c.each}
		w := NewWriter(l)
		w.now = func() time.Time { l.now = l.now.Add(time.Millisecond); return l.now }
		if _, err := w.Write(c.data); err != nil || w.Flush() != nil {
			t.Fatal(err)
		}
		if got := float64(l.Len()) / float64(len(c.data)); got < c.least || got > c.most {
			t.Errorf("%s: compression ratio is %.3f, want %v to %v", c.name, got, c.least, c.most)
		}
		if got, err := io.ReadAll(NewReader(l)); err != nil || !bytes.Equal(got, c.data) {
			t.Errorf("%s: decoded data differs from the input, error %v", c.name, err)
		}
	}
}

func TestBadBlocks(t *testing.T) {
	block := func(header uint32, body []byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, header), body...)
	}
	bomb := encoder().EncodeAll(make([]byte, 8<<20), nil)
	for name, c := range map[string]struct {
		stream []byte
		want   error
	}{
		"empty":     {block(0, nil), wire.ErrInvalid},
		"oversized": {block(compressed|1<<30, nil), wire.ErrInvalid},
		"garbage":   {block(compressed|7, []byte("garbage")), wire.ErrInvalid},
		"bomb":      {block(compressed|uint32(len(bomb)), bomb), wire.ErrInvalid},
		"truncated": {block(7, []byte("gar")), io.ErrUnexpectedEOF},
	} {
		if _, err := io.ReadAll(NewReader(bytes.NewReader(c.stream))); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestSlowLinkSamplesEachBlock(t *testing.T) {
	var out bytes.Buffer
	var now time.Time
	w := NewWriter(&out)
	w.now = func() time.Time { return now }
	random := make([]byte, 20*BlockSize)
	rand.NewChaCha8([32]byte{}).Read(random)
	w.Write(random)
	out.Reset()
	now = now.Add(resample)
	if w.Write(make([]byte, 4*BlockSize)); out.Len() > BlockSize/2 {
		t.Errorf("zeros after random data took %d bytes, want them compressed", out.Len())
	}
}
