package changes

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

const (
	// maxHashed is the number of bytes above which waiting for the next clock tick is faster than hashing.
	maxHashed = 16 << 20
	// maxTick is the longest clock tick of a file system. FAT counts in units of two seconds.
	maxTick = 3 * time.Second
)

// tickPolling paces the wait for the next tick of a file system's clock.
var tickPolling = backoff.Policy{First: time.Millisecond, Max: 50 * time.Millisecond}

// A Clock tells which stamps are recent in a tree that a running program uses. It applies [Now] to the parent
// directory, because programs such as tar fail if the change time of a directory changes while they read it. A Clock
// is not safe for concurrent use.
type Clock struct {
	parent string
	now    int64 // the last reading
}

// NewClock returns the clock of the file system that contains path. The parent of path must be trusted.
func NewClock(path string) *Clock { return &Clock{parent: filepath.Dir(filepath.Clean(path))} }

// IsRecent reports whether a file can still be written without getting another stamp.
func (c *Clock) IsRecent(s Stamp) bool {
	if s.IsRecent(c.now) {
		c.now = c.read()
	}
	return s.IsRecent(c.now)
}

// read returns the file system's time. If the parent is not writable, it estimates that from this host's clock.
func (c *Clock) read() int64 {
	estimate := time.Now().Add(-maxTick).UnixNano()
	parent, err := os.OpenRoot(c.parent) //nolint:forbidigo // see NewClock
	if err != nil {
		return estimate
	}
	defer parent.Close()

	now, err := touch(parent)
	if err != nil {
		return estimate
	}
	return now
}

// Await waits until a stamp is no longer recent, for at most three seconds.
func (c *Clock) Await(ctx context.Context, s Stamp) {
	ctx, cancel := context.WithTimeout(ctx, maxTick)
	defer cancel()
	for pause := tickPolling.First; c.IsRecent(s) && backoff.Sleep(ctx, pause); {
		pause = tickPolling.Next(pause)
	}
}

// Record stores the stamp of one path below root, in a baseline that follows a changing tree. The file must not have
// changed in the clock tick of its stamp since the caller read it.
func (b *Baseline) Record(ctx context.Context, root *os.Root, path string, s Stamp, clock *Clock) {
	b.Forget(path)
	if b.files == nil {
		b.files = make(map[string]*File)
	}
	f := &File{Stamp: s}
	b.files[path] = f

	if s.Size > maxHashed {
		clock.Await(ctx, s)
	}
	switch {
	case s.Mode&os.ModeSymlink != 0:
		f.Link, _ = root.Readlink(path) // a link that has been replaced gets another stamp
	case s.Mode.IsRegular() && s.Size > 0 && clock.IsRecent(s):
		f.digest = digestOf(root, path, f.Size)
		b.recent++
	}
}

// Forget removes a path that [Baseline.Record] has stored.
func (b *Baseline) Forget(path string) {
	if f := b.files[path]; f != nil {
		b.forgetDigest(f)
		delete(b.files, path)
	}
}

// Verify is like [Baseline.Matches] for repeated use. It stops hashing a file when its stamp is no longer recent.
func (b *Baseline) Verify(e *Entry, clock *Clock) bool {
	f := b.files[e.Path]
	settled := f != nil && f.digest != nil && !clock.IsRecent(f.Stamp)
	matches := b.Matches(e)
	if matches && settled {
		b.forgetDigest(f)
	}
	return matches
}
