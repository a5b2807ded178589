package checkpoints

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Unfetched lists the sites that may have had newer checkpoints than the output directory when the job ended.
type Unfetched struct {
	Kept []string // the site's hub leaves them on its disk, for a later launcher
	Lost []string // a hub of the site has ended before it reported them
}

// FetchLast waits until the output directory has the checkpoints that only pilots have, or abort is closed. If fromHubs
// is set, it also waits for those of the hubs. Call it when the job has ended, before Finish.
// See TestRerunGetsCheckpointOfPilot.
func (tr *Tracker) FetchLast(ctx context.Context, fromHubs bool, abort <-chan struct{}) {
	if tr.stopped.Load() {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, copyTimeout)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		select {
		case <-abort:
			cancel()
		case <-ctx.Done():
		}
	})

	tr.awaitPilots(ctx)
	if fromHubs {
		tr.awaitFetched(ctx, wallTime())
	}

	isCopying := func() bool { return tr.isFetchingFromPilots() || (fromHubs && len(tr.SitesWithOnlyCopies()) > 0) }
	for isCopying() && backoff.Sleep(ctx, roundPause) {
		tr.hurryExport()
	}
}

// Finish closes the depots of a job that has ended, so that their hubs leave nothing behind. It must be called before
// Close, and before the sites are cleaned up.
//
// If attachable is set, a later launcher can collect for the job. A depot then stays open unless its newest checkpoints
// reach the output directory within listTimeout. See TestInterruptKeepsCheckpoint.
func (tr *Tracker) Finish(ctx context.Context, attachable bool) (unfetched Unfetched) {
	if tr.stopped.Swap(true) {
		return unfetched
	}
	if attachable {
		ended := wallTime()
		tr.awaitFetched(ctx, ended)
		unfetched = tr.keepUnfetched(ended)
	}

	tr.stop()
	tr.running.Wait() // another order would open a depot again
	tr.closeDepots(ctx)
	return unfetched
}

// keepUnfetched exempts from [Tracker.closeDepots] the hubs for which [Tracker.hasFetched] is false.
func (tr *Tracker) keepUnfetched(since time.Time) Unfetched {
	tr.mu.Lock()
	defer tr.mu.Unlock()

	if !tr.takenOver() { // otherwise no pilot is known to have ended
		tr.warnOfLostPilots("")
	}

	var kept, lost []string
	for id, d := range tr.depots {
		if !d.down && !tr.hasFetched(d, since) {
			tr.finished[id] = true
			kept = append(kept, d.hub.Site)
		} else if d.mayHaveLost {
			lost = append(lost, d.hub.Site)
		}
	}

	slices.Sort(kept)
	slices.Sort(lost)
	return Unfetched{Kept: slices.Compact(kept), Lost: slices.Compact(lost)}
}

// awaitFetched waits for at most listTimeout until [Tracker.hasFetched] is true for the hubs that are up.
func (tr *Tracker) awaitFetched(ctx context.Context, since time.Time) {
	ctx, cancel := timing.WithTimeout(ctx, listTimeout)
	defer cancel()

	tr.findHubs(ctx) // a launcher that has just taken over may not have seen them yet
	tr.mu.Lock()
	for _, d := range tr.depots {
		d.query()
	}
	tr.mu.Unlock()

	for tr.isFetching(since) && backoff.Sleep(ctx, roundPause) {
		tr.hurryExport()
	}
}

// IsFetching reports whether a hub has not listed its checkpoints yet, or has one that is still being fetched.
func (tr *Tracker) IsFetching() bool { return tr.isFetching(time.Time{}) }

func (tr *Tracker) isFetching(since time.Time) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.ContainsFunc(tr.hubs, func(hub wire.Peer) bool {
		d := tr.depots[hub.ID]
		return d == nil || !tr.hasFetched(d, since)
	})
}

// hasFetched reports whether a hub has listed its checkpoints since the given time, and the output directory has those
// that a rank or task would start from. It ignores a checkpoint that could not be copied or written, because the user
// has been warned of that.
func (tr *Tracker) hasFetched(d *depot, since time.Time) bool {
	if !d.hasListed() || d.known.Before(since) {
		return false
	}

	best := tr.best((*point).safe)
	for _, u := range tr.units {
		p := best(u)
		isAtHub := p != nil && p.isAt(d.hub.ID)
		if isAtHub && !p.isFetched() {
			return false
		}
	}
	return true
}

// FoundAtHubs reports whether a hub has listed a checkpoint.
func (tr *Tracker) FoundAtHubs() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, d := range tr.depots {
		if d.after > 0 {
			return true
		}
	}
	return false
}

// closeDepots makes the hubs and pilots delete the job's checkpoints. It orders each node once, and skips the depots that stay open.
func (tr *Tracker) closeDepots(ctx context.Context) {
	tr.findHubs(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	tr.mu.Lock()
	defer tr.mu.Unlock()

	pilots := tr.releasePilots()
	clear(tr.contacts)
	for _, node := range slices.Concat(tr.hubs, pilots) {
		if tr.finished[node.ID] {
			continue
		}

		tr.finished[node.ID] = true
		order := &wire.Replicate{Depot: &wire.DepotOrder{Job: tr.Job, Site: node.Site}}
		wg.Go(func() {
			tr.Node.Request(ctx, node.ID, order, listTimeout) //nolint:errcheck // the cleanup reports what the node leaves
		})
	}
}
