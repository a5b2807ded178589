package hub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A storage accounts for the files of jobs in one directory of a hub. They have one quota: half of the disk space that is
// available there. Each group of files belongs to a [lease], and is removed when that ends. If files do not
// fit, the storage evicts leases of lower priority. It is safe for concurrent use.
type storage struct {
	path       func(name string) string // returns a path for a new directory
	free       func() (int64, error)    // returns the free space of the disk, in bytes
	limit      int64                    // see [boot.Record.SharedLimit]
	library    *staging.Library
	cache      *store.Cache            // see [Config]
	fillsCache bool                    // see [Config]
	warn       func(wire.LimitReached) // sends a warning to the user; must not block
	log        *slog.Logger

	sentResults atomic.Int64 // the bytes that the stores of results have served

	mu        sync.Mutex
	leases    []*lease        // those that have not ended, oldest first
	created   int             // number of leases so far
	used      int64           // the sum of the leases' bytes
	mostFree  int64           // the largest result of free so far
	failedAt  time.Time       // see [storage.fail]
	hangEnded <-chan struct{} // see [storage.hang]
	removing  sync.WaitGroup
}

// A content is the kind of files in a [lease].
type content int

const (
	contentInputs      content = iota // cached inputs, which the launcher still has
	contentCheckpoints                // checkpoints of running programs
	contentResults                    // results that the launcher has not collected
)

// evicts reports whether files of kind c may take the place of files of another kind. Checkpoints and results
// are never evicted, because the hub may have their only copy.
func (c content) evicts(other content) bool { return other < min(c, contentCheckpoints) }

var errEvicted = errors.New("the files were removed from the hub to make room for more important ones")

// newLease returns a lease without files. The caller must end it, and creates its directory if it needs one.
func (st *storage) newLease(c content) *lease {
	st.mu.Lock()
	defer st.mu.Unlock()

	st.created++
	l := &lease{storage: st, content: c, dir: st.path(held.DirPrefix + strconv.Itoa(st.created))}
	l.claim = held.NewClaim(l.dir, st.limit)
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	st.leases = append(st.leases, l)
	return l
}

// quota returns the number of bytes that all leases together may use. It shrinks if other programs fill the disk.
// The caller holds st.mu.
func (st *storage) quota(free int64) int64 {
	st.mostFree = max(st.mostFree, free)
	// The sum alone would be too high, because st.used includes bytes that have not been written yet.
	return min(st.mostFree, free+st.used) / 2
}

// bytesOf returns the bytes in the leases of one kind.
func (st *storage) bytesOf(c content) (bytes int64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, l := range st.leases {
		if l.content == c {
			bytes += l.bytes
		}
	}
	return bytes
}

// evictable returns the bytes in the leases that files of kind c may evict. The caller holds st.mu.
func (st *storage) evictable(c content) (bytes int64) {
	for _, l := range st.leases {
		if c.evicts(l.content) {
			bytes += l.bytes
		}
	}
	return bytes
}

// makeRoom evicts leases until n more bytes of kind c fit, the newest first. If that would
// not be enough, it evicts none and returns an error that matches [disk.ErrFull]. The caller holds st.mu.
func (st *storage) makeRoom(c content, n, free int64) error {
	quota := st.quota(free)
	if n <= quota-st.used {
		return nil
	}

	if n > quota-st.used+st.evictable(c) {
		// A cache reports its own failure, as the reason why the site cannot continue without the launcher.
		switch c {
		case contentResults:
			st.warn(wire.LimitReached{Limit: wire.LimitHeldResults, Max: quota})
		case contentCheckpoints:
			st.warn(wire.LimitReached{Limit: wire.LimitHeldCheckpoints, Max: quota})
		}
		return fmt.Errorf("%w for %s on the hub, which uses at most %s, half of its free disk space",
			disk.ErrFull, bytesize.Format(n), bytesize.Format(quota))
	}

	for _, l := range slices.Backward(slices.Clone(st.leases)) {
		if n <= quota-st.used {
			break
		}
		if c.evicts(l.content) && l.bytes > 0 {
			st.remove(l, errEvicted)
			st.warn(wire.LimitReached{Limit: wire.LimitCachedInputs, Max: quota})
		}
	}
	return nil
}

// remove ends a lease, and removes its files in the background. Their bytes count as free at once, which is safe
// because the quota leaves half of the disk unused. The caller holds st.mu.
func (st *storage) remove(l *lease, cause error) {
	if l.ended() {
		return
	}
	l.cancel(cause)
	st.used -= l.bytes
	st.leases = slices.DeleteFunc(st.leases, func(other *lease) bool { return other == l })

	st.removing.Go(func() {
		l.users.Wait()
		for _, undo := range slices.Backward(l.undo) {
			undo()
		}
		if err := disk.Remove(l.dir); err != nil {
			st.log.Warn("cannot remove a job's files", "error", err)
		}
		l.claim.End()
	})
}

// abandon forgets the leases that have undelivered results, so that close does not remove their files.
func (st *storage) abandon() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.leases = slices.DeleteFunc(st.leases, func(l *lease) bool { return l.content == contentResults && held.HasRecords(l.dir) })
}

// close ends all leases, and waits until their files are removed.
func (st *storage) close() {
	st.mu.Lock()
	for len(st.leases) > 0 {
		st.remove(st.leases[0], context.Canceled)
	}
	st.mu.Unlock()
	st.removing.Wait()
}

// A lease is a directory and a part of the quota of a [storage]. It is safe for concurrent use.
type lease struct {
	storage *storage
	content content
	dir     string
	single  bool            // it takes only one bundle; see [holder.enter]
	claim   *held.Claim     // its part of the storage's limit
	ctx     context.Context // ends with the lease
	cancel  context.CancelCauseFunc
	users   sync.WaitGroup // running calls of [lease.use]

	// storage.mu guards the following fields.
	bytes    int64    // bytes that count against the quota, including credit
	promised int64    // the sum of the promises in progress; see [lease.promise]
	credit   int64    // the part of promised that no file has taken yet
	undo     []func() // called in reverse order before the directory is removed
}

// end ends the lease. It does not wait for the removal of the files.
func (l *lease) end() {
	l.storage.mu.Lock()
	defer l.storage.mu.Unlock()
	l.storage.remove(l, context.Canceled)
}

// ended reports whether the lease has ended or was evicted. If not, none of its files has been removed so far.
func (l *lease) ended() bool { return l.ctx.Err() != nil }

// use calls f with a context that also ends with the lease. The files are not removed until f has returned.
func (l *lease) use(ctx context.Context, f func(context.Context) error) error {
	l.storage.mu.Lock()
	if l.ended() {
		l.storage.mu.Unlock()
		return context.Cause(l.ctx)
	}
	l.users.Add(1)
	l.storage.mu.Unlock()
	defer l.users.Done()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })()
	return f(ctx)
}

// atEnd registers a function to call before the files are removed. It must be called within [lease.use].
func (l *lease) atEnd(undo func()) {
	l.storage.mu.Lock()
	defer l.storage.mu.Unlock()
	l.undo = append(l.undo, undo)
}

// openStore creates the lease's directory with a store in it, and serves that store to the nodes of a job.
func (l *lease) openStore(ctx context.Context, job wire.JobID) (files *staging.Store, err error) {
	err = l.use(ctx, func(context.Context) error {
		if _, err := l.storage.free(); err != nil { // a shared directory may no longer be private
			return err
		}
		if err := os.Mkdir(l.dir, 0o700); err != nil {
			return err
		}
		if files, err = staging.OpenStore(filepath.Join(l.dir, "files"), 0); err != nil {
			return err
		}
		files.Quota = l
		files.Cache = l.storage.cache

		var source staging.Source = files
		if l.content == contentResults {
			source = meteredSource{files, &l.storage.sentResults}
		}
		library := l.storage.library
		library.Add(job, source)
		l.atEnd(func() {
			library.Remove(job, source)
			files.Close()
		})
		return nil
	})
	return files, err
}

// A meteredSource adds up the bytes that a source serves.
type meteredSource struct {
	source staging.Source
	bytes  *atomic.Int64
}

// Blob implements [staging.Source].
func (s meteredSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	data, err := s.source.Blob(ctx, d, buf)
	if err == nil {
		s.bytes.Add(int64(len(data)))
	}
	return data, err
}

// A lease is large if it has at least minLargeLease bytes, and 1/largeLeaseShare of the bytes of its kind.
const (
	minLargeLease   = 1 << 20
	largeLeaseShare = 8
)

// isLarge reports whether further files should go to a new lease. Files are removed only with their lease. With a single
// one, a launcher that is always a little behind would let delivered results fill the disk. See
// TestHolderFreesDeliveredResults.
func (l *lease) isLarge() bool {
	all := l.storage.bytesOf(l.content)

	l.storage.mu.Lock()
	defer l.storage.mu.Unlock()
	return l.bytes-l.credit >= max(minLargeLease, all/largeLeaseShare)
}

// room returns the largest number of bytes that [lease.Reserve] would accept now.
func (l *lease) room() (int64, error) {
	st := l.storage
	free, err := st.free()
	if err != nil {
		return 0, err
	}

	st.mu.Lock()
	defer st.mu.Unlock()
	return st.quota(free) - st.used + st.evictable(l.content), nil
}

// Reserve implements [store.Quota].
func (l *lease) Reserve(n int64) error {
	l.storage.mu.Lock()
	covered := min(n, l.credit)
	l.credit -= covered
	l.storage.mu.Unlock()

	if covered == n && !l.ended() {
		return nil
	}
	err := l.grow(n - covered)
	if err != nil {
		l.Release(covered)
	}
	return err
}

// promise reserves n bytes for files that are about to arrive, so that a download is refused before it starts
// instead of halfway. Later calls of [lease.Reserve] take from those bytes, and settle releases the rest.
func (l *lease) promise(n int64) (settle func(), err error) {
	if err := l.grow(n); err != nil {
		return nil, err
	}
	l.storage.mu.Lock()
	l.promised += n
	l.credit += n
	l.storage.mu.Unlock()

	return func() {
		l.storage.mu.Lock()
		l.promised -= n
		unused := max(l.credit-l.promised, 0)
		l.credit -= unused
		l.storage.mu.Unlock()

		l.Release(unused)
	}, nil
}

// grow counts n more bytes against the storage's limit and its quota.
func (l *lease) grow(n int64) error {
	free, err := l.storage.free()
	if err != nil {
		return err
	}
	if l.ended() {
		return context.Cause(l.ctx)
	}
	if err := l.claim.Reserve(n); err != nil {
		return err
	}

	err = l.take(n, free)
	if err != nil {
		l.claim.Release(n)
	}
	return err
}

// take counts n more bytes against the quota of a disk with the given free space.
func (l *lease) take(n, free int64) error {
	st := l.storage
	st.mu.Lock()
	defer st.mu.Unlock()
	if l.ended() {
		return context.Cause(l.ctx)
	}

	if n > 0 {
		if err := st.makeRoom(l.content, n, free); err != nil {
			return err
		}
	}
	l.add(n)
	return nil
}

// Release implements [store.Quota].
func (l *lease) Release(n int64) {
	if !l.ended() {
		l.claim.Release(n)
	}

	l.storage.mu.Lock()
	defer l.storage.mu.Unlock()
	l.add(-n)
}

// add changes the lease's bytes. The caller holds storage.mu.
func (l *lease) add(n int64) {
	if !l.ended() {
		l.bytes += n
		l.storage.used += n
	}
}

var _ store.Quota = (*lease)(nil)
