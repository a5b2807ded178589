package results

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// Limits on the number of workers whose live files (copies of files that they are still writing) are
// received concurrently. Further workers retry.
const (
	maxMirrorFetches = 32
	maxInline        = 512 // separate limit for small files that arrive inside the request, so that they do not wait behind large ones
)

// MirrorConfig configures where the copies of the files that a job is still writing (--live) are stored.
type MirrorConfig struct {
	Out   *os.Root
	Umask disk.Umask
	Name  func(rank uint32) string // returns the directory in Out for a worker's rank or a task's index
	Tasks bool
	// Allows reports whether a pilot may send a path.
	Allows func(name string) bool
	Node   *replica.Node
	Seen   *staging.Seen
	Room   func() int64 // returns the free bytes in Out; 0 means unknown
	// Renamed is called after an update with the first file whose name this machine cannot represent.
	Renamed func(rank uint32, name, local string)
}

// Mirrors holds the live files of one job: copies of files that its programs are still writing (--live).
// It is safe for concurrent use. On a nil Mirrors, all methods except Receive and MoveAside do nothing.
type Mirrors struct {
	MirrorConfig
	fetching, inline chan struct{} // semaphores that enforce maxMirrorFetches and maxInline

	mu     sync.Mutex
	copies map[uint32]*workerCopy
}

// workerCopy holds the live files of one worker or task.
type workerCopy struct {
	cancel context.CancelFunc // cancels the current Receive; guarded by Mirrors.mu

	sync.Mutex
	mirror
	attempt uint32
}

// NewMirrors returns an empty store for a job's live files.
func NewMirrors(cfg MirrorConfig) *Mirrors {
	return &Mirrors{MirrorConfig: cfg, fetching: make(chan struct{}, maxMirrorFetches), inline: make(chan struct{}, maxInline), copies: make(map[uint32]*workerCopy)}
}

// Receive fetches a snapshot of the files that an attempt is still writing, from the node that runs the
// attempt. The function runs reports whether the node still runs that attempt. If wait is true, too many
// transfers are in progress and the node must retry.
func (ms *Mirrors) Receive(ctx context.Context, from wire.NodeID, m *wire.NewVersion, runs func() bool) (wait bool, err error) {
	semaphore := ms.fetching
	if len(m.Blobs) > 0 {
		semaphore = ms.inline
	}
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
	default:
		return true, nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := ms.takeOver(m.Of.Rank, cancel)
	defer c.Unlock()
	if !runs() { // the attempt has ended, and its final result must not be overwritten
		return false, context.Canceled
	}

	if c.attempt != m.Of.Attempt {
		if err := ms.begin(c); err != nil {
			return false, staging.DestinationError(err)
		}
		c.attempt = m.Of.Attempt
	}

	here := c.index()
	v, err := ms.version(ctx, from, m, snapshot.Filter{Allows: ms.Allows, Has: here.has})
	if err != nil {
		return false, cmp.Or(ctx.Err(), err)
	}
	defer v.Release()

	err = c.update(ctx, v, here, ms.Room())
	if len(c.renamed) > 0 {
		name := slices.Min(slices.Collect(maps.Keys(c.renamed)))
		ms.Renamed(m.Of.Rank, name, c.renamed[name])
	}
	return false, err
}

// version returns the snapshot of files that a message contains or refers to. The caller must release it.
func (ms *Mirrors) version(ctx context.Context, from wire.NodeID, m *wire.NewVersion, filter snapshot.Filter) (*snapshot.Version, error) {
	if len(m.Blobs) > 0 {
		return snapshot.FromBlobs(ms.Node.Store, m.Blobs, filter)
	}
	return ms.Node.Fetch(ctx, m.Version, []wire.Address{{ID: from}}, filter)
}

// earlierSuffix is appended to the name of a task's directory from an earlier run, until the new result is
// complete.
const earlierSuffix = ".before"

// begin removes the files of earlier attempts. It renames the result of an earlier run instead of removing
// it.
func (ms *Mirrors) begin(c *workerCopy) error {
	if c.attempt > 0 || !ms.Tasks {
		return c.clear()
	}
	// The earlier result is already renamed, so the directory has only the live files of a killed run.
	if _, err := ms.Out.Lstat(c.dir + earlierSuffix); err == nil {
		return disk.Remove(filepath.Join(ms.Out.Name(), c.dir))
	}
	if err := ms.Out.Rename(c.dir, c.dir+earlierSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// takeOver cancels the transfer in progress for a rank and returns the rank's [workerCopy], locked. It
// stores cancel as the way to cancel the next transfer. If cancel is nil, it creates no workerCopy and may
// return nil.
func (ms *Mirrors) takeOver(rank uint32, cancel context.CancelFunc) *workerCopy {
	if ms == nil {
		return nil
	}

	ms.mu.Lock()
	c := ms.copies[rank]
	if c != nil {
		c.cancel()
	} else if cancel != nil {
		c = &workerCopy{mirror: newMirror(ms.Out, ms.Umask, ms.Name(rank))}
		ms.copies[rank] = c
	}
	if cancel != nil {
		c.cancel = cancel
	}
	ms.mu.Unlock()

	if c != nil {
		c.Lock()
	}
	return c
}

// Ended must be called before a rank's result is fetched. It registers the chunks of the live files, so
// that they need not be transferred again.
func (ms *Mirrors) Ended(rank uint32) {
	if c := ms.takeOver(rank, nil); c != nil {
		defer c.Unlock()
		for _, at := range c.index() {
			ms.Seen.Add(at.Chunk, at.off, filepath.Join(ms.Out.Name(), at.path))
		}
	}
}

// Clear removes the live files of a rank whose result is complete.
func (ms *Mirrors) Clear(rank uint32) error {
	c := ms.takeOver(rank, nil)
	if c == nil {
		return nil
	}
	defer c.Unlock()
	return c.clear()
}

// MoveAside moves the files in the directory of a rank to a new directory in the output. It creates that
// directory only if there are files to move. It skips the entries for which skip returns true. The function
// runs is that of [Mirrors.Receive]. MoveAside must not be called on a nil Mirrors.
func (ms *Mirrors) MoveAside(rank uint32, to string, skip func(name string) bool, runs func() bool) (moved bool, err error) {
	c := ms.takeOver(rank, func() {})
	defer c.Unlock()
	if !runs() { // the directory may have the final result by now
		return false, nil
	}

	entries, err := fs.ReadDir(ms.Out.FS(), c.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return skip(e.Name()) })
	if err != nil || len(entries) == 0 {
		return false, err
	}

	if err := ms.Umask.MkdirAll(ms.Out, to, 0o777); err != nil {
		return false, err
	}
	for _, e := range entries {
		if err := ms.Out.Rename(path.Join(c.dir, e.Name()), path.Join(to, e.Name())); err != nil {
			return true, err
		}
	}
	if ms.Tasks {
		ms.Out.Remove(c.dir) // remove the task's directory if it is empty; the result replaces it in any case
	}

	c.mirror = newMirror(ms.Out, ms.Umask, c.dir)
	return true, nil
}

// TidyMirrors removes the temporary directories of a killed launcher. It also removes an earlier result
// that was renamed to make room for live files, if done returns true for the task's directory name. No
// call of Receive may be in progress.
func TidyMirrors(out *os.Root, done func(dir string) bool) error {
	entries, err := fs.ReadDir(out.FS(), ".")
	for _, e := range entries {
		dir, isEarlier := strings.CutSuffix(e.Name(), earlierSuffix)
		isObsolete := isEarlier && strings.HasPrefix(dir, "task-") && done(dir)
		if isObsolete || strings.HasPrefix(e.Name(), partPrefix) {
			err = errors.Join(err, disk.Remove(filepath.Join(out.Name(), e.Name())))
		}
	}
	return err
}

// Placed must be called when the result of a rank is in place. It discards the rank's state.
func (ms *Mirrors) Placed(rank uint32) {
	c := ms.takeOver(rank, nil)
	if c == nil {
		return
	}
	defer c.Unlock()
	if ms.Tasks {
		disk.Remove(filepath.Join(ms.Out.Name(), c.dir+earlierSuffix)) //nolint:errcheck // a leftover is harmless, and its name shows that it is old
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	delete(ms.copies, rank)
}

// Close cancels the transfers in progress and waits for them. It returns the directories that have live
// files but no result.
func (ms *Mirrors) Close() (dirs []string) {
	if ms == nil {
		return nil
	}

	ms.mu.Lock()
	ranks := slices.Sorted(maps.Keys(ms.copies))
	ms.mu.Unlock()

	for _, rank := range ranks {
		if c := ms.takeOver(rank, nil); c != nil {
			if len(c.files) > 0 {
				dirs = append(dirs, c.dir)
			}
			c.Unlock()
		}
	}
	return dirs
}

// IsMirrorFault reports whether an error of Receive should be shown to the user. Network errors are not
// shown, because they are retried automatically.
func IsMirrorFault(err error) bool {
	isFault := errors.Is(err, staging.ErrDestination) || errors.Is(err, snapshot.ErrStore) || errors.Is(err, wire.ErrInvalid)
	return isFault && !errors.Is(err, context.Canceled)
}
