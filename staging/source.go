package staging

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Errors that callers branch on.
var (
	// ErrNotHeld means that a [Source] does not have the requested chunk or manifest.
	ErrNotHeld = store.ErrNotHeld
	// ErrChanged means that a file has changed since its file set was built.
	ErrChanged = errors.New("changed while it was being sent")
	// ErrWrongBytes means that data does not match its digest.
	ErrWrongBytes = store.ErrWrongBytes
	// ErrFull means that a store has reached its limit or its disk is full.
	ErrFull = disk.ErrFull
	// ErrDestination means that results cannot be written to the receiver's directory.
	ErrDestination = errors.New("cannot write to the destination directory")
	// ErrIdle means that a [Watchdog] closed a stream because it was idle for too long.
	ErrIdle = errors.New("the stream was idle")
	// ErrSuperseded means that the output of an attempt is no longer wanted, because the same worker has a
	// newer attempt.
	ErrSuperseded = errors.New("superseded by a newer attempt")
)

// Stream is a byte stream to one peer. Read, Write and Close may be called concurrently, and Close
// unblocks the other two. CloseWrite closes only the sending direction. If the stream has a method Far
// that returns true, blobs are compressed when that makes the transfer faster. If its method DirectTCP
// returns true as well, a large download opens more streams, and calls their method RequestLane so that each gets
// its own connection.
type Stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// Source holds blobs: chunks and encoded manifests. It is safe for concurrent
// use.
type Source interface {
	// Blob returns the blob with digest d. It may use buf's memory or return memory of its own, which the
	// caller must not change. If the source does not hold the blob, the error matches [ErrNotHeld].
	Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error)
}

// A Library records which files (as [Source] values) a node serves to the other nodes of each job. The
// zero value is an empty library. It is safe for concurrent use.
type Library struct {
	mu   sync.Mutex
	jobs map[wire.JobID][]Source
}

// Add lets the nodes of a job download from src. Sources are tried from the newest to the oldest.
func (l *Library) Add(job wire.JobID, src Source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.jobs == nil {
		l.jobs = make(map[wire.JobID][]Source)
	}
	l.jobs[job] = append(l.jobs[job], src)
}

// Remove stops serving the files of src to the nodes of a job.
func (l *Library) Remove(job wire.JobID, src Source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.jobs[job] = slices.DeleteFunc(slices.Clone(l.jobs[job]), func(s Source) bool { return s == src })
	if len(l.jobs[job]) == 0 {
		delete(l.jobs, job)
	}
}

// Drop stops serving any files to the nodes of a job.
func (l *Library) Drop(job wire.JobID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.jobs, job)
}

// Lookup returns a source that combines all sources of a job, for use with [Serve]. It returns
// [ErrNotHeld] for an unknown job.
func (l *Library) Lookup(job wire.JobID) (Source, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.jobs[job]
	if len(s) == 0 {
		return nil, ErrNotHeld
	}
	return &sources{list: s[:len(s):len(s)]}, nil
}

// sources tries several sources. It continues after a source fails, because another source may hold the same blob while
// the first is being removed.
//
// A sweep has a source for each batch of tasks. A peer usually asks for a recent one, and then for more blobs of the
// same. The search therefore begins with the source that has answered last, and at first with the newest.
type sources struct {
	list []Source
	last atomic.Int64 // the position from the end of list at which the search begins
}

func (s *sources) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	failed := ErrNotHeld
	first := int(s.last.Load())
	for i := range s.list {
		fromEnd := (first + i) % len(s.list)
		b, err := s.list[len(s.list)-1-fromEnd].Blob(ctx, d, buf)
		if err == nil || ctx.Err() != nil {
			s.last.Store(int64(fromEnd))
			return b, err
		}
		if !errors.Is(err, ErrNotHeld) {
			failed = err
		}
	}
	return nil, failed
}

var (
	_ Source = (*Set)(nil)
	_ Source = (*Store)(nil)
)
