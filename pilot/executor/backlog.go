package executor

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A backlog counts the undelivered results of a sweep on this host, and holds new tasks back while those results
// take the space that the tasks need. It never holds a task back if there are no such results.
//
// It has two limits. One is a reserve of bytes and inodes, which the file system reports. The other is a number of
// results, which is learned from tasks that run out of space, because a quota is usually not reported.
type backlog struct {
	dir  string
	free func(dir string) (bytes, inodes int64)
	log  *slog.Logger

	mu      sync.Mutex
	results int           // undelivered results, in open and closed bundles
	dirs    int           // those of the results that have a directory
	added   int           // number of results with a directory since the start
	peak    int           // the largest value of dirs
	limit   int           // no task starts while dirs is larger
	changed chan struct{} // closed when results are removed; nil if no worker waits

	wasTight      bool      // a task has waited for space, or has run out of it
	checked       time.Time // time of the last measurement; zero if it is out of date
	bytes, inodes resource
}

func newBacklog(dir string, free func(string) (bytes, inodes int64), log *slog.Logger) *backlog {
	return &backlog{dir: dir, free: free, log: log, limit: math.MaxInt}
}

// A resource is the bytes or the inodes of a file system.
type resource struct {
	free      int64
	available int64 // the largest value of free since the backlog was last empty
}

// The reserves of a file system of ordinary size.
const (
	reservedBytes  = 512 << 20
	reservedInodes = 32 << 10
)

// isShort reports whether no more than the reserve is free. The reserve is between an eighth and a half of the
// available amount, so that tasks do not wait on a disk that is small but sufficient.
func (r resource) isShort(reserve int64) bool {
	return r.free <= min(max(reserve, r.available/8), r.available/2)
}

func (r *resource) set(free int64, backlogEmpty bool) {
	r.free = free
	if backlogEmpty || free > r.available {
		r.available = free
	}
}

// diskFree returns the bytes and inodes that this user may still use in dir. An unknown amount is unlimited.
func diskFree(dir string) (bytes, inodes int64) {
	const unlimited = 1 << 62
	bytes, err := disk.Free(dir)
	if err != nil {
		bytes = unlimited
	}
	inodes, ok := disk.FreeInodes(dir)
	if !ok {
		inodes = unlimited
	}
	return bytes, inodes
}

// diskCheckInterval is the interval between measurements while no files are added or removed.
const diskCheckInterval = time.Second

// add counts the result of a task.
func (b *backlog) add(hasDir bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.results++
	if hasDir {
		b.dirs++
		b.added++
		b.peak = max(b.peak, b.dirs)
		b.checked = time.Time{}
	}
}

// remove subtracts results whose files have been deleted, of which dirs had a directory.
func (b *backlog) remove(results, dirs int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.results -= results
	b.dirs -= dirs
	b.checked = time.Time{}
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// await blocks until a task may start or ctx ends. Before each wait it calls flush, which must report the results
// of the open bundle.
func (b *backlog) await(ctx context.Context, flush func()) {
	for logged := false; ctx.Err() == nil; logged = true {
		changed := b.blocker()
		if changed == nil {
			return
		}
		if !logged {
			b.log.Info("disk is full of undelivered results, pausing new tasks")
		}

		flush()
		select {
		case <-changed:
		case <-time.After(diskCheckInterval): // another program may have made room
		case <-ctx.Done():
		}
	}
}

// blocker returns nil if a task may start. Otherwise it returns a channel that is closed when results are removed.
func (b *backlog) blocker() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.checked) >= diskCheckInterval {
		bytes, inodes := b.free(b.dir)
		b.bytes.set(bytes, b.results == 0)
		b.inodes.set(inodes, b.results == 0)
		b.checked = time.Now()
	}

	isShort := b.bytes.isShort(reservedBytes) || b.inodes.isShort(reservedInodes) || b.dirs > b.limit
	if !isShort || b.results == 0 {
		return nil
	}
	b.wasTight = true
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

// A backlogMark is the state of a [backlog] at the start of a task.
type backlogMark struct {
	removed int // number of results with a directory that had been removed
	limit   int // the limit, or the number of results with a directory if that was larger
}

func (b *backlog) mark() backlogMark {
	b.mu.Lock()
	defer b.mu.Unlock()
	return backlogMark{removed: b.added - b.dirs, limit: max(b.limit, b.dirs)}
}

// starved reports whether a task must run again, because it ran out of space while undelivered results were on the
// disk. It then lowers the limit on those results. It must be called before the task's files are removed.
//
// A task that started under a limit of zero shared the disk with no more results than there are workers. Such a
// task would not fit without the results either. Its exit therefore counts, which bounds the repetitions.
func (b *backlog) starved(start backlogMark, failed bool, stderr *taskStream) bool {
	b.mu.Lock()
	shared := b.added > start.removed
	wasTight := b.wasTight
	b.mu.Unlock()
	if !shared || !b.ranOutOfSpace(failed, wasTight, stderr) {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.wasTight = true
	if start.limit == 0 {
		b.limit = math.MaxInt // the results were not the cause, so the other tasks need not wait for them
		return false
	}
	b.limit = min(b.limit, min(start.limit, b.peak)/4)
	b.log.Warn("a task ran out of space while results were undelivered, and runs again", "limit", b.limit)
	return true
}

// probeSize is the size of the file that tests whether the disk or the quota is full.
const probeSize = 64 << 10

// ranOutOfSpace reports whether a task that has just ended may have been unable to write. Its exit status is no
// proof of the opposite, because many scripts ignore the error and succeed with a truncated file. Neither is free
// space, because results or incomplete files may have been removed since.
func (b *backlog) ranOutOfSpace(failed, wasTight bool, stderr *taskStream) bool {
	tail, _ := stderr.tail()
	tail = bytes.ToLower(tail)
	mentions := func(err syscall.Errno) bool { return bytes.Contains(tail, []byte(err.Error())) }
	if mentions(syscall.ENOSPC) || mentions(syscall.EDQUOT) {
		return failed || wasTight || b.isFull()
	}
	if failed {
		return b.isFull()
	}
	free, inodes := b.free(b.dir)
	return (free < probeSize || inodes == 0) && b.isFull()
}

// isFull reports whether a small file cannot be written for lack of space.
func (b *backlog) isFull() bool {
	f, err := os.CreateTemp(b.dir, "probe-")
	if err == nil {
		defer os.Remove(f.Name())
		_, err = f.Write(make([]byte, probeSize))
		err = errors.Join(err, f.Close())
	}
	return errors.Is(disk.Error(err), disk.ErrFull)
}
