package staging

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// lists holds the encoded manifests and modification times of a file set, about 80 bytes per file. For a
// large set they are stored in an unlinked file, if the system supports that.
type lists struct {
	dir  *os.Root // directory for the temporary file of large manifests; if nil, everything stays in memory
	held map[wire.Digest]listAt
	used int64 // total size in bytes of the encoded manifests and lists of modification times
	file *os.File
	end  int64 // size in bytes of the temporary file of manifests
}

type listAt struct {
	data []byte // the encoded manifest or list of modification times; nil if it is in the temporary file
	off  int64
	size int
}

// listsInMemory is how many bytes of a file set's encoded manifests and modification times stay in memory.
const listsInMemory = 16 << 20

// put adds an encoded manifest or list of modification times, and returns its digest. It must not be
// called once the file set is in use.
func (l *lists) put(data []byte) (wire.Digest, error) {
	if len(data) > wire.MaxManifest {
		return wire.Digest{}, fmt.Errorf("a manifest has %d bytes, but at most %d are allowed", len(data), wire.MaxManifest)
	}

	d := wire.Digest(blake3.Sum256(data))
	if l.held == nil {
		l.held = make(map[wire.Digest]listAt)
	}

	l.used += int64(len(data))
	if l.used <= listsInMemory || l.dir == nil || runtime.GOOS == "windows" {
		l.held[d] = listAt{data: data}
		return d, nil
	}

	if l.file == nil {
		name := ".zorilla-" + rand.Text()
		f, err := l.dir.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return d, disk.Error(err)
		}
		l.file = f // closed when the file set is garbage collected
		if err := l.dir.Remove(name); err != nil {
			return d, err
		}
	}

	if _, err := l.file.WriteAt(data, l.end); err != nil {
		return d, disk.Error(err)
	}
	l.held[d] = listAt{off: l.end, size: len(data)}
	l.end += int64(len(data))
	return d, nil
}

// get returns the encoded manifest or list of modification times with digest d, or [ErrNotHeld] if there
// is none.
func (l *lists) get(d wire.Digest) ([]byte, error) {
	at, ok := l.held[d]
	if !ok {
		return nil, ErrNotHeld
	}
	if at.data != nil {
		return at.data, nil
	}
	data := make([]byte, at.size)
	if err := readFull(l.file, data, at.off); err != nil {
		return nil, fmt.Errorf("read a manifest: %w", err)
	}
	return data, nil
}

// all returns the encoded manifests or lists of modification times with the given digests.
func (l *lists) all(_ context.Context, digests ...wire.Digest) ([][]byte, error) {
	blobs := make([][]byte, len(digests))
	for i, d := range digests {
		var err error
		if blobs[i], err = l.get(d); err != nil {
			return nil, err
		}
	}
	return blobs, nil
}
