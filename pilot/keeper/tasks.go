package keeper

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/staging"
)

// keptTasks are the results of tasks of one sweep, from all pilots that had to leave. They are
// in one store, which goes when everything in it is at home.
type keptTasks struct {
	job    wire.JobID
	dir    string
	store  *staging.Store
	coming int    // bundles on their way here
	last   uint64 // the newest that is here, as the core numbers them
	home   uint64 // up to this one they are at home
}

// takeTasks takes a bundle that a pilot hands over.
func (k *Keeper) takeTasks(ctx context.Context, pilot wire.NodeID, h *wire.Handover) error {
	t, err := k.expectTasks(h.Job, h.Room)
	if err != nil {
		return err
	}
	defer k.tasksCame(t, h.Room)
	if !h.Bundle.Root.IsZero() {
		err := t.store.Fetch(ctx, k.request(h.Job, staging.Name{Root: h.Bundle.Root, Times: h.Bundle.Times}, pilot))
		if err != nil {
			return err
		}
	}
	// The pilot may be killed now: what the primary is told of must stay.
	var refused error
	err = k.agent.Call(k.ctx, func(now time.Duration, n *core.Node) {
		var seq uint64
		if seq, refused = n.KeepTasks(now, pilot, h); refused == nil {
			k.mu.Lock()
			t.last = seq
			k.mu.Unlock()
		}
	})
	if err != nil {
		return err
	}
	return refused
}

// expectTasks reserves room for a bundle.
func (k *Keeper) expectTasks(job wire.JobID, room int64) (*keptTasks, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.fits(room); err != nil {
		return nil, err
	}
	t := k.left[job]
	if t == nil {
		dir, err := os.MkdirTemp(k.dir, job.Short()+"-tasks-")
		if err != nil {
			return nil, err
		}
		t = &keptTasks{job: job, dir: dir}
		if t.store, err = staging.OpenStore(filepath.Join(dir, "files"), 0); err != nil {
			os.Remove(dir)
			return nil, err
		}
		k.agent.Library().Add(job, t.store)
		k.left[job] = t
	}
	t.coming++
	k.room += room
	return t, nil
}

// tasksCame tells that a bundle is here, or does not come.
func (k *Keeper) tasksCame(t *keptTasks, room int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t.coming--
	k.room -= room
	k.tidyTasks(t)
}

// forgetTasks tells that the bundles of a job up to one are at home.
func (k *Keeper) forgetTasks(job wire.JobID, seq uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t := k.left[job]; t != nil {
		t.home = min(seq, t.last)
		k.tidyTasks(t)
	}
}

// dropTasks tells that nothing of a job is wanted. Should more come, it is numbered anew.
func (k *Keeper) dropTasks(job wire.JobID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t := k.left[job]; t != nil {
		t.last, t.home = 0, 0
		k.tidyTasks(t)
	}
}

// tidyTasks removes the results of a job when nobody wants any of them. The mutex is held.
func (k *Keeper) tidyTasks(t *keptTasks) {
	if t.coming == 0 && t.home == t.last {
		delete(k.left, t.job)
		k.busy.Go(func() { k.removeTasks(t) })
	}
}

func (k *Keeper) removeTasks(t *keptTasks) {
	k.agent.Library().Remove(t.job, t.store)
	t.store.Close() //nolint:errcheck // the directory is removed
	if err := scratch.Remove(t.dir); err != nil {
		k.log.Warn("results not removed", "error", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tidy()
}
