package hub

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// unconfirmedPilots lists the site's pilots that have joined the hub, and have not confirmed their cleanup. A
// launcher that was away has never seen some of them, and must learn on which nodes they may have left files.
//
// The list is saved in a file. The next hub regards all its pilots as dead until they join. It is safe for concurrent use.
type unconfirmedPilots struct {
	changed chan struct{} // signals that the file is out of date; capacity 1

	mu      sync.Mutex
	present []wire.Peer // newest first
	dead    []wire.Peer // at most [wire.MaxGrowDied]
}

func newUnconfirmedPilots() *unconfirmedPilots {
	return &unconfirmedPilots{changed: make(chan struct{}, 1)}
}

// up records a pilot that has joined.
func (u *unconfirmedPilots) up(p wire.Peer) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forget(p.ID)
	u.present = slices.Insert(u.present, 0, p)
}

// down records a pilot that is gone. A goodbye confirms its cleanup.
func (u *unconfirmedPilots) down(p wire.Peer, why wire.Reason) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forget(p.ID)
	if !why.IsGoodbye() && len(u.dead) < wire.MaxGrowDied {
		u.dead = append(u.dead, p)
	}
}

// forget removes a pilot from both lists, and requests a write of the file. The caller holds u.mu.
func (u *unconfirmedPilots) forget(id wire.NodeID) {
	isPilot := func(p wire.Peer) bool { return p.ID == id }
	u.present = slices.DeleteFunc(u.present, isPilot)
	u.dead = slices.DeleteFunc(u.dead, isPilot)

	select {
	case u.changed <- struct{}{}:
	default:
	}
}

// died returns the value of [wire.Grown].Died.
func (u *unconfirmedPilots) died() []wire.Peer {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.dead)
}

// keepSaved writes the file, which is in dir, after each change. It returns when ctx ends or dir is gone.
func (u *unconfirmedPilots) keepSaved(ctx context.Context, dir *sessiondir.Dir, file string, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.changed:
		}

		if dir.Check() != nil { // the path may now lead to another user's directory
			return
		}
		if err := u.save(file); err != nil {
			log.Warn("cannot save the list of pilots", "error", err)
		}
	}
}

// save writes the dead pilots, and as many of the newest others as fit in a [wire.Grown].
func (u *unconfirmedPilots) save(file string) error {
	u.mu.Lock()
	pilots := slices.Concat(u.dead, u.present)
	u.mu.Unlock()

	var frame bytes.Buffer
	if err := wire.WriteFrame(&frame, &wire.Grown{Died: pilots[:min(len(pilots), wire.MaxGrowDied)]}); err != nil {
		return err
	}
	return disk.Replace(file, frame.Bytes())
}

// resume reads the file of an earlier hub, if there is one. It must be called before any pilot joins.
func (u *unconfirmedPilots) resume(file string) error {
	f, err := sessiondir.OpenOwn(file, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()

	saved, err := wire.ReadAs[*wire.Grown](f, 0)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dead = saved.Died
	return nil
}
