package store

import (
	"fmt"
	"os"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Location says where a [Store] has written a blob. Another process can read the blob there if the store's process
// was killed after [Store.Flush].
type Location struct {
	Digest       wire.Digest
	Path         string
	Offset, Size int64
}

// Read returns the blob. The error matches [ErrWrongBytes] if the blob is damaged.
func (l Location) Read() ([]byte, error) {
	f, err := os.Open(l.Path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data := make([]byte, max(0, min(l.Size, maxBlob)))
	if _, err := f.ReadAt(data, l.Offset); err != nil {
		return nil, err
	}
	if wire.Digest(blake3.Sum256(data)) != l.Digest {
		return nil, fmt.Errorf("chunk %s: %w", l.Digest, ErrWrongBytes)
	}
	return data, nil
}
