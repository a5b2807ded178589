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

// How many workers have their live files taken at once. The others ask again.
const (
	maxMirrorFetches = 32
	maxInline        = 512 // whose files came with their call: these do not wait behind large ones
)

// MirrorConfig says where the live files of a job go.
type MirrorConfig struct {
	Out   *os.Root
	Umask disk.Umask
	Name  func(rank uint32) string // of the directory in Out of a worker, or of a task by its index
	Tasks bool
	// Allows reports whether a pilot may send a path.
	Allows func(name string) bool
	Node   *replica.Node
	Seen   *staging.Seen
	Room   func() int64 // bytes that Out can take; 0: not known
	// Changed is told of files in a directory that were written or removed.
	Changed func(dir string, names []string)
}

// Mirrors has the live files of one job. It is safe for concurrent use. On nil its methods but
// Receive do nothing.
type Mirrors struct {
	MirrorConfig
	fetching, inline chan struct{} // semaphores

	mu     sync.Mutex
	copies map[uint32]*workerCopy
}

// workerCopy is the live files of a worker or task.
type workerCopy struct {
	cancel context.CancelFunc // of what is being received; guarded by Home.mu

	sync.Mutex
	mirror
	attempt uint32
}

// NewMirrors returns the home of a job's live files.
func NewMirrors(cfg MirrorConfig) *Mirrors {
	return &Mirrors{MirrorConfig: cfg, fetching: make(chan struct{}, maxMirrorFetches), inline: make(chan struct{}, maxInline), copies: make(map[uint32]*workerCopy)}
}

// Receive brings a version from a node that runs its attempt; runs reports whether it still does.
// Wait says that the node is to ask again.
func (h *Mirrors) Receive(ctx context.Context, from wire.NodeID, m *wire.NewVersion, runs func() bool) (wait bool, err error) {
	semaphore := h.fetching
	if len(m.Blobs) > 0 {
		semaphore = h.inline
	}
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
	default:
		return true, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := h.takeOver(m.Of.Rank, cancel)
	defer c.Unlock()
	if !runs() { // its result may be in place by now
		return false, context.Canceled
	}
	before := c.names()
	if c.attempt != m.Of.Attempt {
		if err := h.begin(c); err != nil {
			return false, staging.DestinationError(err)
		}
		c.attempt = m.Of.Attempt
		h.Changed(c.dir, before)
	}
	here := c.index()
	v, err := h.version(ctx, from, m, snapshot.Filter{Allows: h.Allows, Has: here.has})
	if err != nil {
		return false, cmp.Or(ctx.Err(), err)
	}
	defer v.Release()
	changed, err := c.update(ctx, v, here, h.Room())
	h.Changed(c.dir, changed)
	return false, err
}

// version returns the one that a message names. The caller releases it.
func (h *Mirrors) version(ctx context.Context, from wire.NodeID, m *wire.NewVersion, filter snapshot.Filter) (*snapshot.Version, error) {
	if len(m.Blobs) > 0 {
		return snapshot.FromBlobs(h.Node.Store, m.Blobs, filter)
	}
	return h.Node.Fetch(ctx, m.Version, []wire.Address{{ID: from}}, filter)
}

// earlierSuffix ends the name of a task's directory from an earlier run, until the new result is whole.
const earlierSuffix = ".before"

// begin removes what other attempts have left.
func (h *Mirrors) begin(c *workerCopy) error {
	if c.attempt > 0 || !h.Tasks {
		return c.clear()
	}
	if _, err := h.Out.Lstat(c.dir + earlierSuffix); err == nil { // the directory has a killed run's live files
		return disk.Remove(filepath.Join(h.Out.Name(), c.dir))
	}
	if err := h.Out.Rename(c.dir, c.dir+earlierSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// takeOver ends what is being received for a rank, and returns its copy, locked. Without a
// function that ends the next reception it makes no new copy, and may return nil.
func (h *Mirrors) takeOver(rank uint32, cancel context.CancelFunc) *workerCopy {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	c := h.copies[rank]
	if c != nil {
		c.cancel()
	} else if cancel != nil {
		c = &workerCopy{mirror: newMirror(h.Out, h.Umask, h.Name(rank))}
		h.copies[rank] = c
	}
	if cancel != nil {
		c.cancel = cancel
	}
	h.mu.Unlock()
	if c != nil {
		c.Lock()
	}
	return c
}

// Ended is called before a result is fetched: what is here of it need not be sent.
func (h *Mirrors) Ended(rank uint32) {
	if c := h.takeOver(rank, nil); c != nil {
		defer c.Unlock()
		for _, at := range c.index() {
			h.Seen.Add(at.Chunk, at.off, filepath.Join(h.Out.Name(), at.path))
		}
	}
}

// Clear removes the live files of a rank whose result is whole.
func (h *Mirrors) Clear(rank uint32) error {
	c := h.takeOver(rank, nil)
	if c == nil {
		return nil
	}
	defer c.Unlock()
	return c.clear()
}

// MoveAside moves the files in the directory of a rank to a new directory in the output, which is
// only made if there are any. It leaves the entries for which stays reports true. On nil it must not be called.
func (h *Mirrors) MoveAside(rank uint32, to string, stays func(name string) bool) (moved bool, err error) {
	c := h.takeOver(rank, func() {})
	defer c.Unlock()
	entries, err := fs.ReadDir(h.Out.FS(), c.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return stays(e.Name()) })
	if err != nil || len(entries) == 0 {
		return false, err
	}
	if err := h.Umask.MkdirAll(h.Out, to, 0o777); err != nil {
		return false, err
	}
	for _, e := range entries {
		if err := h.Out.Rename(path.Join(c.dir, e.Name()), path.Join(to, e.Name())); err != nil {
			return true, err
		}
	}
	if h.Tasks {
		h.Out.Remove(c.dir) // the result replaces it anyway
	}
	names := c.names()
	c.mirror = newMirror(h.Out, h.Umask, c.dir)
	h.Changed(c.dir, names)
	return true, nil
}

// TidyMirrors removes the temporary directories of a launcher that was killed. An earlier result that
// had made room for live files is removed if the task is done by now, as done reports for the
// name of its directory. No version may be arriving.
func TidyMirrors(out *os.Root, done func(dir string) bool) error {
	entries, err := fs.ReadDir(out.FS(), ".")
	for _, e := range entries {
		dir, isEarlier := strings.CutSuffix(e.Name(), earlierSuffix)
		if isEarlier && strings.HasPrefix(dir, "task-") && done(dir) || strings.HasPrefix(e.Name(), partPrefix) {
			err = errors.Join(err, disk.Remove(filepath.Join(out.Name(), e.Name())))
		}
	}
	return err
}

// Placed is called when the result of a rank is in its place.
func (h *Mirrors) Placed(rank uint32) {
	c := h.takeOver(rank, nil)
	if c == nil {
		return
	}
	defer c.Unlock()
	h.Changed(c.dir, c.cleared)
	if h.Tasks {
		disk.Remove(filepath.Join(h.Out.Name(), c.dir+earlierSuffix)) //nolint:errcheck // its name says what it is
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.copies, rank)
}

// Close waits for what is being written. It returns the directories that have live files, and no result.
func (h *Mirrors) Close() (dirs []string) {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	ranks := slices.Sorted(maps.Keys(h.copies))
	h.mu.Unlock()
	for _, rank := range ranks {
		if c := h.takeOver(rank, nil); c != nil {
			if len(c.files) > 0 {
				dirs = append(dirs, c.dir)
			}
			c.Unlock()
		}
	}
	return dirs
}

// IsMirrorFault reports whether the user is to hear of an error of Receive. Broken links mend by themselves.
func IsMirrorFault(err error) bool {
	return !errors.Is(err, context.Canceled) && (errors.Is(err, staging.ErrDestination) || errors.Is(err, snapshot.ErrStore) || errors.Is(err, wire.ErrInvalid))
}
