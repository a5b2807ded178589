package snapshot

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

const (
	// openTimeout is how long a program may keep a file open before the file is assumed to be a log, and
	// is copied although it is unfinished.
	openTimeout = 5 * time.Second
	// rewriteTimeout is how long a program may keep rewriting a file, of which a complete copy exists,
	// before the unfinished file is copied.
	rewriteTimeout = 10 * time.Minute
	// largeFile is the size above which only the end of an open, growing file is read.
	largeFile = 32 << 20
)

// Live captures snapshots of a running program's files, to update a copy on another node. Each snapshot
// lists all files, but has only the chunks that the previous one lacked. Live is not safe for concurrent
// use.
type Live struct {
	*scanner
	listening bool
	ended     bool // the program has ended, so no file is still being written
	sent      map[string]capturedFile
	open      map[string]time.Time // when each unfinished file was first seen
}

// NewLive returns a Live for the files that match cfg.Globs. Call it before the program starts. Files that
// exist then are captured only if they change.
func NewLive(ctx context.Context, cfg Config) (*Live, error) {
	return newLive(ctx, cfg, cfg.Globs.Match)
}

func newLive(ctx context.Context, cfg Config, matches func(name string) bool) (*Live, error) {
	t, err := newScanner(cfg, func(name string) bool { return matches(name) && !isInternal(name) })
	if err != nil {
		return nil, err
	}
	return &Live{scanner: t, open: make(map[string]time.Time)}, t.recordInputs(ctx)
}

// NewFinal is like [NewLive] for the files, anywhere in the directory, for which matches returns true.
// They are captured once, by [Live.TakeAll]. NewFinal uses cfg.Globs only to include the environments that
// they name.
func NewFinal(ctx context.Context, cfg Config, matches func(name string) bool) (*Live, error) {
	everywhere, err := glob.ParseList([]string{"**"})
	if err != nil {
		return nil, err
	}
	cfg.Globs = slices.Concat(cfg.Globs, everywhere)
	cfg.Poll = true
	return newLive(ctx, cfg, matches)
}

// PreviewFilter returns a function that reports whether a pilot may send a path before an attempt has a
// result. It allows the files that match the globs in live. In a job with checkpoints, it also allows the
// result files that are not part of a checkpoint. If outputs is empty, all files are result files.
func PreviewFilter(live, outputs, checkpoint []string) (func(name string) bool, error) {
	liveGlobs, err1 := glob.ParseList(live)
	outputGlobs, err2 := glob.ParseList(outputs)
	stateGlobs, err3 := glob.ParseList(checkpoint)
	return func(name string) bool {
		if liveGlobs.Match(name) {
			return true
		}
		isResult := len(outputGlobs) == 0 || outputGlobs.Match(name)
		return len(stateGlobs) > 0 && isResult && !stateGlobs.Match(name)
	}, errors.Join(err1, err2, err3)
}

// TakeAll is like [Live.Take] for a program that has ended. It captures every file without checking
// whether the file is still being written.
func (l *Live) TakeAll(ctx context.Context) (*Version, error) {
	l.ended = true
	return l.Take(ctx, time.Now())
}

// Wait blocks until the watched files may have changed, so that [Live.Take] should be called again.
func (l *Live) Wait(ctx context.Context) {
	if len(l.open) == 0 {
		l.events.wait(ctx, rescanEvery)
	}
}

// ResendAll makes the next snapshot contain the whole content of all files, instead of only the changes.
// Call it when the remote copy may be incomplete.
func (l *Live) ResendAll() { l.sent = nil }

// Close stops watching the directory.
func (l *Live) Close() { l.events.close() }

// Take captures a snapshot of the watched files. It returns nil if nothing has changed since the last
// snapshot.
func (l *Live) Take(ctx context.Context, now time.Time) (*Version, error) {
	if !l.listening { // start watching late: most tasks end before the first scan
		l.listening = true
		l.listen()
	}

	found, err := l.scan(ctx, l.sent)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(found, func(_ string, s changes.Stamp) bool { return !s.Mode.IsRegular() })
	maps.DeleteFunc(l.open, func(name string, _ time.Time) bool { return found[name] == changes.Stamp{} })

	files := make(map[string]capturedFile)
	var changed []string
	for name, s := range found {
		old, ok := l.sent[name]
		if ok {
			files[name] = old
		}
		if old.stamp != s || !old.complete {
			changed = append(changed, name)
		}
	}

	v := New(l.Store)
	err = l.update(ctx, now, v, files, changed)
	same := maps.EqualFunc(files, l.sent, func(a, b capturedFile) bool { return a.Equal(&b.File) })
	if err == nil && !same {
		err = seal(v, files)
	}
	if err == nil {
		l.sent = files
	}

	if err != nil || same {
		v.Release()
		return nil, err
	}
	return v, nil
}

// update reads the changed files that are complete, or that have been open for longer than their timeout.
func (l *Live) update(ctx context.Context, now time.Time, v *Version, files map[string]capturedFile, changed []string) error {
	sentChunks := make(map[wire.Digest]bool)
	for _, f := range l.sent {
		for _, c := range f.Chunks {
			sentChunks[c.Digest] = true
		}
	}

	return l.each(changed, func(list []*entry) error {
		if !l.ended {
			l.findWriters(ctx, list)
		}
		for _, e := range list {
			old := l.sent[e.Path]
			if l.open[e.Path].IsZero() {
				l.open[e.Path] = now
			}

			grown := e.extends(&old)
			timeout := openTimeout
			if old.complete && old.Size > 0 && !grown {
				timeout = rewriteTimeout
			}
			due := now.Sub(l.open[e.Path]) >= timeout
			waits := !e.complete && (!due || e.stamp == old.stamp)
			if e.file == nil || waits {
				continue
			}

			isLargeLog := grown && !e.complete && old.Size > largeFile
			if size := wire.ChunkSize(e.Size); isLargeLog && size == wire.ChunkSize(old.Size) {
				e.Chunks = slices.Clone(old.Chunks[:old.Size/size])
			}

			ok, err := e.read(ctx, v, sentChunks, grown || !e.complete, l.clock)
			if err != nil {
				return err
			}
			if ok && (e.complete || due) {
				files[e.Path] = e.capturedFile
			}
			if e.complete {
				delete(l.open, e.Path)
			}
		}
		return nil
	})
}

// extends reports whether the file appears to be the earlier copy old with more data appended.
func (e *entry) extends(old *capturedFile) bool {
	grew := old.Size != 0 && e.Size > old.Size
	if e.file == nil || !grew || e.stamp.Inode != old.stamp.Inode {
		return false
	}
	last := old.Chunks[len(old.Chunks)-1]
	return hasChunk(e.file, old.Chunks[0], 0) && hasChunk(e.file, last, old.Size-int64(last.Size))
}
