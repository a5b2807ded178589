package changes

import (
	"maps"
	"path/filepath"
	"sync"
	"time"
)

// events lists the entries that may have changed, by the path of their directory and their name. The value is true if
// the name may now refer to another file. The directories above each entry are listed too.
type events map[string]map[string]bool

func (ev events) add(path string, replaced bool) {
	for path != "" {
		dir, base := split(path)
		if ev[dir] == nil {
			ev[dir] = make(map[string]bool)
		}
		ev[dir][base] = ev[dir][base] || replaced
		path = dir
		replaced = false
	}
}

func (ev events) replaces(path string) bool {
	dir, base := split(path)
	return ev[dir][base]
}

// A Notifier receives the inotify events of many directories. They share one inotify instance, because a user may
// have only 128 by default. The zero value is ready for use, and is safe for concurrent use.
type Notifier struct {
	mu       sync.Mutex
	instance *inotify // nil until it is needed, and if the system has none
	free     int      // the number of files that may still be watched
	targets  map[int32]target
	watches  map[*Watch]bool
}

// A target is the file that a watch descriptor refers to.
type target struct {
	watch  *Watch
	path   string
	linked bool // the file has further hard links
}

// A Watch records which files of a directory have changed. It watches every file and not only the directories, because a
// directory gets no event for a write through a hard link in another one.
//
// A nil Watch is valid, and reports that every file may have changed.
type Watch struct {
	notifier    *Notifier
	dir         string
	baseline    *Baseline
	size        int              // this watch's share of the notifier's limit; 0 if it is closed
	descriptors map[string]int32 // by path
	scanned     []string         // directories that may have been replaced, and must be watched anew
	pending     events           // nil after events were lost; guarded by notifier.mu
	// opened has the files that were open for writing, if [MissesMappedWrites]. It is guarded by notifier.mu.
	opened map[string]bool

	// The following fields are set on a file system that other hosts can write to.
	listed string // the directory that is listed by each scan
	since  time.Time
}

// remoteWriteTime is the run time from which a program may have had other hosts work in its directory, for example by
// submitting a batch job. Inotify does not report their writes.
const remoteWriteTime = 10 * time.Second

// notListed is the value of Watch.listed on a local file system. It is not the path of any directory.
const notListed = "/"

// Watch starts to watch the files of a baseline, which records the directory dir. It returns nil if the system cannot
// do that, or if the notifier would use more than half of the user's inotify watches.
//
// On a network file system, a scan also finds the new entries that other hosts have created in the directory main,
// which is a path of the baseline. After a program that has run for ten seconds or more, it examines all files.
func (n *Notifier) Watch(dir string, baseline *Baseline, main string) *Watch {
	w := &Watch{notifier: n, dir: dir, baseline: baseline, descriptors: make(map[string]int32), listed: main}
	if IsLocal(dir) {
		w.listed = notListed
	}
	if MissesMappedWrites(dir) {
		w.opened = make(map[string]bool)
	}
	if !n.reserve(w, len(baseline.files)) {
		return nil
	}

	for path := range baseline.files {
		w.scanned = append(w.scanned, path)
	}
	w.Restart(nil)
	return w
}

// reserve registers a watch for the given number of files, and reports whether they are within the limit.
func (n *Notifier) reserve(w *Watch, files int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.instance == nil {
		n.instance, n.free = openInotify()
		n.targets = make(map[int32]target)
		n.watches = make(map[*Watch]bool)
	}
	if files > n.free {
		return false
	}

	w.size = files
	n.free -= files
	n.watches[w] = true
	return true
}

// Close releases the inotify instance. Watches that are still open then report that every file may have changed.
func (n *Notifier) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.instance != nil {
		n.instance.close()
	}
}

// receive passes the queued events to their watches. The caller holds n.mu.
func (n *Notifier) receive() {
	complete := n.instance.read(func(descriptor int32, name string) {
		t, ok := n.targets[descriptor]
		if ok && name == "" && t.watch.opened != nil {
			t.watch.opened[t.path] = true
		}
		switch {
		case !ok || t.watch.pending == nil: // the watch has ended, or needs a full scan anyway
		case t.linked:
			t.watch.pending = nil
		case name == "":
			t.watch.pending.add(t.path, false)
		default:
			t.watch.pending.add(join(t.path, name), true)
		}

		if ok && len(t.watch.pending[t.path]) > maxPendingNames {
			t.watch.pending = nil
		}
	})
	if !complete {
		for w := range n.watches {
			w.pending = nil
		}
	}
}

// maxPendingNames limits the names of a directory that a watch stores. A program can create and remove any number.
const maxPendingNames = 1 << 16

// take returns the events since the last call of take or Restart, or nil if any file may have changed. It also returns a copy
// of w.opened.
func (w *Watch) take() (events, map[string]bool) {
	if w == nil || w.size == 0 {
		return nil, nil
	}
	if w.listed != notListed && time.Since(w.since) >= remoteWriteTime {
		return nil, nil
	}

	w.notifier.mu.Lock()
	defer w.notifier.mu.Unlock()
	w.notifier.receive()

	taken := w.pending
	w.pending = make(events)
	if taken != nil && w.listed != notListed {
		taken.add(w.listed, false)
	}
	return taken, maps.Clone(w.opened)
}

func (w *Watch) noteScanned(dir string) {
	if w != nil && w.size > 0 {
		w.scanned = append(w.scanned, dir)
	}
}

// Restart discards all events. Call it after a scan that has found changes, when the directory matches its baseline again. The argument
// lists the paths that were created anew for that. If a file cannot be watched, Restart closes the watch.
func (w *Watch) Restart(restored []string) {
	if w == nil || w.size == 0 {
		return
	}
	for _, path := range append(w.scanned, restored...) {
		if !w.add(path) {
			w.Close()
			return
		}
	}
	w.scanned = nil

	w.notifier.mu.Lock()
	defer w.notifier.mu.Unlock()
	w.notifier.receive()
	w.pending = make(events)
	clear(w.opened)
	w.since = time.Now()
}

// add watches the file that is now at path, and reports whether it can.
func (w *Watch) add(path string) bool {
	n := w.notifier
	file := w.baseline.Lookup(path)
	n.mu.Lock()
	defer n.mu.Unlock()
	descriptor, ok := n.instance.add(filepath.Join(w.dir, path), file.isDir())
	if !ok {
		return false
	}

	if old, ok := w.descriptors[path]; ok && old != descriptor && n.targets[old].path == path {
		n.remove(old)
	}
	w.descriptors[path] = descriptor
	n.targets[descriptor] = target{watch: w, path: path, linked: file.Links > 1}
	return true
}

// remove stops watching a file. The caller holds n.mu.
func (n *Notifier) remove(descriptor int32) {
	delete(n.targets, descriptor)
	n.instance.remove(descriptor)
	if len(n.targets)%1024 == 0 { // each removal queues an event, and an overflow would affect all watches
		n.receive()
	}
}

// Close stops watching. A closed watch reports that every file may have changed.
func (w *Watch) Close() {
	if w == nil || w.size == 0 {
		return
	}
	n := w.notifier
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, descriptor := range w.descriptors {
		n.remove(descriptor)
	}
	n.free += w.size
	w.size = 0
	delete(n.watches, w)
}
