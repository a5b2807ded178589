package checkpoints

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Unfetched lists the sites that may have had newer checkpoints than the output directory when the job ended.
type Unfetched struct {
	Kept []string // the site's hub leaves them on its disk, for a later launcher
	Lost []string // a hub of the site has ended before it reported them
}

// quietWait is how long [Tracker.FetchLast] waits before it tells the user.
const quietWait = 2 * time.Second

// FetchLast waits until the output directory has the checkpoints that only pilots have, or abort is closed. If fromHubs
// is set, it also waits for those of the hubs. It does not wait for one that cannot be copied or written. Call it when the
// job has ended, before Finish. See TestRerunGetsCheckpointOfPilot.
func (tr *Tracker) FetchLast(ctx context.Context, fromHubs bool, abort <-chan struct{}) {
	if tr.stopped.Load() {
		return
	}
	tr.useAllRoom()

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
		tr.awaitSilentPilots(ctx)
		tr.askedLast = wallTime()
		tr.awaitFetched(ctx, tr.askedLast)
	}

	began := time.Now()
	tell := sync.OnceFunc(func() {
		tr.Emit(record.Noted{Text: "downloading the last checkpoints of unfinished workers and tasks"})
	})
	isCopying := func() bool { return tr.isFetchingFromPilots() || (fromHubs && tr.isFetchingFromHubs()) }
	for isCopying() && backoff.Sleep(ctx, roundPause) {
		tr.hurryExport()
		if time.Since(began) > quietWait {
			tell()
		}
	}

	if fromHubs { // some programs have failed, and a rerun would continue them
		tr.mu.Lock()
		defer tr.mu.Unlock()
		tr.warnOfLostPilots("")
	}
}

// useAllRoom lets the checkpoints take the space that was left for results, and gives the unwritten ones another try.
func (tr *Tracker) useAllRoom() {
	tr.ended.Store(true)

	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, p := range tr.tickets {
		p.unwritten = false
	}
}

func (tr *Tracker) isFetchingFromHubs() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	isPending := tr.pending()
	return tr.needsAny(func(p *point) bool { return p.atHub() && isPending(p) })
}

// SitesHaveUnstored reports whether a hub or pilot is known to have a checkpoint that a rank or task would start from, and
// that the output directory lacks.
func (tr *Tracker) SitesHaveUnstored() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, c := range tr.contacts {
		if tr.pilotHas(c, (*point).isUnstored) {
			return true
		}
	}
	return tr.needsAny(func(p *point) bool { return (p.atHub() || p.retained) && p.isUnstored() })
}

// SitesMayHaveUnlisted reports whether a hub or pilot that can leave checkpoints on a disk has not answered FetchLast.
func (tr *Tracker) SitesMayHaveUnlisted() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, c := range tr.contacts {
		if tr.mayHaveUnlistedRecord(c) {
			return true
		}
	}

	for _, d := range tr.depots {
		if !d.down && !d.hasListedSince(tr.askedLast) {
			return true
		}
	}
	return false
}

// needsAny reports whether a rank or task would start from a checkpoint that a hub or the launcher has, and that matches.
func (tr *Tracker) needsAny(match func(*point) bool) bool {
	best := tr.best((*point).safe)
	for _, u := range tr.units {
		if p := best(u); p != nil && match(p) {
			return true
		}
	}
	return false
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

// keepUnfetched exempts from [Tracker.closeDepots] the nodes that may have a checkpoint which the output directory
// lacks. See TestFullLaptopLeavesCheckpointAtSite.
func (tr *Tracker) keepUnfetched(since time.Time) Unfetched {
	tr.mu.Lock()
	defer tr.mu.Unlock()

	tr.warnOfLostPilots("")

	for id, c := range tr.contacts {
		if tr.mayHaveUnlistedRecord(c) {
			tr.spared = append(tr.spared, id)
			delete(tr.contacts, id)
		}
	}

	var kept, lost []string
	for id, d := range tr.depots {
		if !d.down && tr.hubMayHave(d, since, (*point).isUnstored) {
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

// awaitFetched waits for at most listTimeout until the hubs that are up have listed their checkpoints, and none of
// those is pending.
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
	isPending := tr.pending()
	return slices.ContainsFunc(tr.hubs, func(hub wire.Peer) bool {
		d := tr.depots[hub.ID]
		return d == nil || tr.hubMayHave(d, since, isPending)
	})
}

// hubMayHave reports whether a hub has a matching checkpoint that a rank or task would start from, or has not listed its
// checkpoints since the given time.
func (tr *Tracker) hubMayHave(d *depot, since time.Time, match func(*point) bool) bool {
	if !d.hasListedSince(since) {
		return true
	}
	return tr.needsAny(func(p *point) bool { return p.isAt(d.hub.ID) && match(p) })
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
