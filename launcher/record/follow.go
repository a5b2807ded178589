package record

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
)

// MaxFollowers is the number of calls of [Dir.Follow] that a run serves at a time.
const MaxFollowers = 64

// followQueue is how many bytes of events a caller of [Dir.Follow] may be behind before output events are
// dropped for it. A caller that is twice as far behind is disconnected.
const followQueue = 4 << 20

// ErrTooManyFollowers is returned by [Dir.Follow] if the run has [MaxFollowers] already.
var ErrTooManyFollowers = errors.New("too many commands are attached to this run")

// Follow calls write with the run's events as JSON lines: first the events file, then each new event
// including output. One call need not end at the end of a line.
//
// A slow follower never delays the run. It misses output instead, and skipped is called with the number
// of missed events. When the journal is closed or ctx ends, Follow writes the remaining events and
// returns nil. It returns [ErrNotRunning] if the journal is closed already.
func (d *Dir) Follow(ctx context.Context, write func(lines []byte) error, skipped func(events int64) error) error {
	f, historySize, err := d.Journal.follow()
	if err != nil {
		return err
	}
	defer d.Journal.unfollow(f)
	defer context.AfterFunc(ctx, f.end)()

	if err := d.writeHistory(historySize, write); err != nil {
		return err
	}

	for {
		<-f.ready
		lines, missed, ended := f.take()
		if missed > 0 {
			err = skipped(missed)
		}
		if err == nil && len(lines) > 0 {
			err = write(lines)
		}
		if err != nil || ended {
			return err
		}
	}
}

// writeHistory calls write with the first size bytes of the events file.
func (d *Dir) writeHistory(size int64, write func([]byte) error) error {
	file, err := os.Open(filepath.Join(d.Path, eventsName))
	if err != nil {
		return err
	}
	defer file.Close()
	buf := make([]byte, 64<<10)
	for size > 0 {
		n, err := io.ReadFull(file, buf[:min(size, int64(len(buf)))])
		if err != nil {
			return err
		}
		if err := write(buf[:n]); err != nil {
			return err
		}
		size -= int64(n)
	}
	return nil
}

// follow returns a queue that receives every event from now on, and the current size of the events file.
func (j *Journal) follow() (*follower, int64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil, 0, ErrNotRunning
	}
	if len(j.followers) >= MaxFollowers {
		return nil, 0, ErrTooManyFollowers
	}
	f := &follower{ready: make(chan struct{}, 1)}
	j.followers[f] = true
	return f, j.file.size, nil
}

func (j *Journal) unfollow(f *follower) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.followers, f)
}

// A follower is the bounded queue of one call of [Dir.Follow].
type follower struct {
	ready chan struct{} // signals that the queue has new events or has ended; has a buffer of one

	mu      sync.Mutex
	queue   []byte
	skipped int64 // output events that were dropped
	ended   bool
}

func (f *follower) offer(line []byte, output bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.ended:
		return
	case output && len(f.queue)+len(line) > followQueue:
		f.skipped++
		return
	case len(f.queue) > 2*followQueue:
		f.ended = true
	default:
		f.queue = append(f.queue, line...)
	}
	f.wake()
}

func (f *follower) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = true
	f.wake()
}

func (f *follower) wake() {
	select {
	case f.ready <- struct{}{}:
	default:
	}
}

// take empties the queue. It also returns the number of events that were dropped since the last call,
// and whether no more events will come.
func (f *follower) take() (lines []byte, skipped int64, ended bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lines = f.queue
	f.queue = nil
	skipped = f.skipped
	f.skipped = 0
	return lines, skipped, f.ended
}
