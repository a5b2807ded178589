package record

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// tailChunk is the number of bytes that one call of [Tail.Read] normally reads.
const tailChunk = 2 << 20

// ErrTruncated is returned by [Tail.Read] if events that it has already read were removed from the file.
var ErrTruncated = errors.New("the events file was truncated")

// A Tail reads the events file of a run in pieces, while a launcher may be appending to it. It is not safe
// for concurrent use.
type Tail struct {
	run RunInfo

	Offset  int64 // bytes of complete lines that were read
	Size    int64 // size of the file at the last read; an incomplete last line makes it larger than Offset
	Damaged int   // number of lines that were skipped because they could not be decoded
}

// Tail returns a Tail at the first event of the run.
func (r RunInfo) Tail() *Tail { return &Tail{run: r} }

// Read calls take with the next events, which come from about 2 MiB of the file. It reports whether the file
// may have more. An incomplete last line is left for a later call.
func (t *Tail) Read(take func(Event)) (more bool, err error) {
	f, err := t.run.openEvents()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read events: %w", err)
	}
	defer f.Close()

	t.Size, err = f.Seek(0, io.SeekEnd)
	if err != nil {
		return false, fmt.Errorf("read events: %w", err)
	}
	if t.Size < t.Offset {
		return false, ErrTruncated
	}

	// The piece grows until it contains a complete line.
	for piece := int64(tailChunk); t.Offset < t.Size; piece *= 2 {
		more = piece < t.Size-t.Offset
		got, err := readLines(io.NewSectionReader(f, t.Offset, min(piece, t.Size-t.Offset)), maxEvent, takeEvent(take))
		t.Offset += got.completeBytes
		t.Damaged += got.damaged
		if err != nil {
			return false, fmt.Errorf("read events: %w", err)
		}
		if got.completeBytes > 0 || !more {
			break
		}
	}
	return more, nil
}

// A Stamp identifies the state of a run's record. It changes when an event or a resource is recorded.
type Stamp struct{ events, ledger int64 }

// Stamp returns the current stamp of the run. It reads no file.
func (r RunInfo) Stamp() Stamp {
	dir := r.Path
	if r.Archived {
		dir = filepath.Join(r.Out, RecordPath(r.Run, ""))
	}

	size := func(name string) int64 {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return -1
		}
		return info.Size()
	}
	return Stamp{size(eventsName), size(ledgerName)}
}
