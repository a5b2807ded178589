package hub

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// sharedStorage returns the storage in the site's shared directory, given the one in the hub's own directory. It returns
// nil if there is no separate such directory. Results and checkpoints go there first, and to the hub's own directory if
// it refuses them.
func sharedStorage(cfg Config, own *storage) *storage {
	dir := cfg.Boot.Shared
	if dir == "" || dir == cfg.Dir.Path {
		return nil
	}

	free := func() (int64, error) {
		if err := disk.CheckDir(dir); err != nil { // this process does not hold the directory
			return 0, err
		}
		return disk.Free(dir)
	}
	return &storage{
		path:    func(name string) string { return filepath.Join(dir, filepath.Base(cfg.Dir.Own(name))) },
		free:    free,
		limit:   cfg.Boot.SharedLimit,
		library: own.library,
		warn:    func(wire.LimitReached) { own.warn(wire.LimitReached{Limit: wire.LimitSharedDir}) },
		log:     own.log,
	}
}

// checkpointStore returns the store for checkpoints in the shared storage, or nil if there is none.
func (st *storage) checkpointStore() *replica.SharedStore {
	if st == nil {
		return nil
	}
	l := st.newLease(contentCheckpoints)
	return replica.NewSharedStore(l.dir, l, func() { st.warn(wire.LimitReached{Limit: wire.LimitSharedDir}) })
}

// removeSharedDir removes the site's shared directory, unless it has undelivered results. Normally the launcher does that.
func (h *Hub) removeSharedDir() {
	dir := h.sharedDir
	isOwn := sessiondir.IsName(filepath.Base(dir)) && disk.CheckDir(dir) == nil
	if !isOwn || len(held.Paths(dir)) > 0 {
		return
	}

	if err := disk.Remove(dir); err != nil {
		h.log.Warn("cannot remove the session's directory on the shared file system", "error", err)
	}
	if base := filepath.Dir(dir); disk.IsBase(base) {
		os.Remove(base) // succeeds only if the directory is empty
	}
}

// sharedPause is how long a hub leaves the shared directory alone after a write has failed there. The free space that
// the system reports ignores quotas, so only another write can show that there is room again.
const sharedPause = 10 * time.Minute

// isUsable reports whether the shared storage exists, does not hang, and has not failed recently.
func (st *storage) isUsable() bool {
	if st == nil {
		return false
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.hangEnded != nil {
		select {
		case <-st.hangEnded:
		default:
			return false
		}
	}
	return time.Since(st.failedAt) >= sharedPause
}

// fail records that a write to the shared storage has failed.
func (st *storage) fail(err error) {
	st.log.Warn("cannot write to the shared directory", "error", err)
	st.warn(wire.LimitReached{Limit: wire.LimitSharedDir})

	st.mu.Lock()
	defer st.mu.Unlock()
	st.failedAt = time.Now()
}

// hang records that an operation in the shared storage hangs, until ended is closed.
func (st *storage) hang(ended <-chan struct{}) {
	st.log.Warn("the shared directory does not respond")
	st.warn(wire.LimitReached{Limit: wire.LimitSharedDir})

	st.mu.Lock()
	defer st.mu.Unlock()
	st.hangEnded = ended
}

// isDiskError reports whether an error comes from this host's file system or a quota, and not from a peer.
func isDiskError(err error) bool {
	_, isOfPath := errors.AsType[*fs.PathError](err)
	_, isOfLink := errors.AsType[*os.LinkError](err)
	return isOfPath || isOfLink || errors.Is(disk.Error(err), disk.ErrFull)
}
