package wire_test

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A manifest of 15 million empty chunks is refused before memory is allocated for them.
func TestManifestBomb(t *testing.T) {
	const files, chunks = 30, 500_000
	bomb := []byte{0xa1, 1, 0x98, files}
	for range files {
		bomb = append(bomb, 0xa1, 5, 0x9a, 0, chunks>>16, chunks>>8&0xff, chunks&0xff)
		bomb = append(bomb, bytes.Repeat([]byte{0xa0}, chunks)...)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := wire.DecodeManifest(bomb)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, wire.ErrInvalid) || used > wire.MaxManifest {
		t.Errorf("got error %v after allocating %d bytes, want ErrInvalid before any large allocation", err, used)
	}
}
