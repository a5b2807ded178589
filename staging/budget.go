package staging

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits on the result files that one download may contain. They are needed because the sender is not
// trusted, and each of these quantities costs the receiver memory or time even if the disk has room.
const (
	maxEntries = 5_000_000        // maximum number of files, directories and links in one download of results
	MaxDepth   = 256              // maximum number of directories above an entry
	MaxHoles   = wire.MaxFileSize // maximum total bytes in the holes of all sparse files
	maxChunks  = 2 * maxEntries
	maxNames   = 512 << 20 // maximum total length of all file paths and link targets, in bytes
)

// Space that a file, directory or link takes on a typical disk, in bytes.
const (
	BlockSize = 4096 // bytes that a directory takes; file sizes are rounded up to a multiple of this
	entrySize = 256  // bytes that an empty file or a link takes
)

// ErrTooLarge matches the error for results that have too many entries, chunks or holes, or whose paths
// are too long or too deep.
var ErrTooLarge = errors.New("the results exceed a limit")

// archiveHint is the advice shown to the user for a file set with too many files.
const archiveHint = "put the files into an archive, for example with tar -cf files.tar DIR"

// A budget counts downloaded result files against the limits on their number and size, and against the
// free disk space.
type budget struct {
	room                          int64 // bytes left on the disk; negative if not known
	entries, chunks, holes, names int64
}

// open begins or resumes the download of a file set in dir, which has room bytes free (0 if not known). It
// rejects a set that has too many entries before any of them is created.
func (b *budget) open(l *listing, dir string, room int64) error {
	b.room = -1
	if room > 0 {
		b.room = room
	}
	entries := l.entries()
	if entries > maxEntries {
		return hint.Errorf(tooLarge("%d files and directories, but at most %d are allowed", entries, maxEntries), archiveHint)
	}
	if free, ok := disk.FreeInodes(dir); ok && entries-b.entries > free {
		return DestinationError(fmt.Errorf("%w for %d files and directories", ErrFull, entries-b.entries))
	}
	return nil
}

// take counts one entry against the limits. If dense is true, the holes of a sparse file count as disk
// space. After an error, nothing was counted. The error matches [ErrTooLarge], or [ErrDestination] if the
// disk lacks room.
func (b *budget) take(f *wire.File, dense bool) error {
	next := *b
	next.entries++
	next.chunks += int64(len(f.Chunks))
	next.names += int64(len(f.Path) + len(f.Link))

	var size int64
	for _, c := range f.Chunks {
		if c.IsHole() && !dense {
			next.holes += int64(c.Size)
		} else {
			size += inBlocks(min(int64(c.Size), f.Size))
		}
	}
	if f.Mode&wire.ModeDir != 0 || len(f.Link) > entrySize/8 {
		size = BlockSize
	}

	switch {
	case strings.Count(f.Path, "/") > MaxDepth:
		return tooLarge("the path is more than %d directories deep", MaxDepth)
	case next.holes > MaxHoles:
		return tooLarge("the sparse files have more than %d TiB of holes", MaxHoles>>40)
	case next.chunks > maxChunks || next.names > maxNames:
		return hint.Errorf(tooLarge("the list of files is too long"), archiveHint)
	}

	if err := next.reserve(max(size, entrySize)); err != nil {
		return err
	}
	*b = next
	return nil
}

// reserve reserves disk space for bytes that will be written.
func (b *budget) reserve(bytes int64) error {
	switch {
	case b.room < 0:
		return nil
	case bytes > b.room:
		return DestinationError(fmt.Errorf("%w for %d bytes of files", ErrFull, bytes))
	}
	b.room -= bytes
	return nil
}

func inBlocks(bytes int64) int64 { return (bytes + BlockSize - 1) / BlockSize * BlockSize }

func tooLarge(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrTooLarge, fmt.Sprintf(format, args...))
}
