package snapshot

import (
	"path"
	"time"
)

// Intervals between two checks of a directory.
const (
	pollEvery   = time.Second          // polling interval when inotify is not available
	rescanEvery = 5 * time.Second      // interval between scans when inotify is in use, because it misses writes through mmap and from other hosts
	eventPause  = 5 * time.Millisecond // pause after inotify events that concern no watched file
)

// history records the latest inotify event for each relevant path.
type history struct {
	relevant func(name string, isDir bool) bool
	count    uint64
	last     map[string]event
	pending  bool // a relevant event has occurred since the last wait
	// onOverlayfs is set for the upper layer of overlayfs. The kernel renames files into it when it copies them up, so
	// only a rename from a watched directory counts as the program's.
	onOverlayfs bool
}

type event struct {
	seq     uint64
	renamed bool // a file was renamed to this path; otherwise it was written
}

// writtenAfter reports whether one path is known to have changed after another.
func (h *history) writtenAfter(name, other string) bool {
	e, ok := h.last[other]
	return ok && h.last[name].seq > e.seq
}

// ReportsWrites calls write, which must write to an existing file in dir, and reports whether inotify has noticed. Old
// versions of Linux report no writes for the upper layer of overlayfs, and checkpoints depend on their order.
func ReportsWrites(dir string, write func()) bool {
	var n notifier
	n.relevant = func(string, bool) bool { return true }
	n.open()
	defer n.close()
	n.add(dir, "")

	write()
	n.drain()
	return n.count > 0
}

// renamed reports whether a file, or a directory above it, is known to have been renamed into
// place, and was not written since.
func (h *history) renamed(name string) bool {
	for at := name; at != "."; at = path.Dir(at) {
		if e := h.last[at]; e.renamed && e.seq >= h.last[name].seq {
			return true
		}
	}
	return false
}
