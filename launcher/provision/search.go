package provision

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// The site's hub reads only the disk of its own host. When a pilot ends on another host, the launcher searches that host,
// and starts a collector if the pilot has left results or checkpoints. The pilot's work does not start again meanwhile.

// collectorDelay is how long a collector may take to report the records of a pilot. One that is running already looks
// for new records every three seconds.
const collectorDelay = 4 * time.Second

// Searches reports whether the launcher looks for results when a pilot ends: on the pilot's remote host, in the shared
// directory of a cluster without a hub, or on the pilot's instance if the cloud's hub has ever ended.
func (s *Site) Searches() bool {
	if s.traits.Scheduler != "" {
		return !s.traits.Hub && !s.traits.NeedsPublicHub
	}
	if s.traits.Paid {
		return !s.HasKeptHub()
	}

	isBesideHub := s.traits.Hub && s.traits.LoginRunsPilots
	return s.traits.Remote && !isBesideHub
}

// Searching reports whether a host of the site is being searched.
func (s *Site) Searching() bool { return s.searches.Load() > 0 }

// search begins to search a host in the background, after any earlier search of it. If hasEnded is not nil, it is
// called first, and reports whether a pilot has ended there. The caller holds the site's lock.
func (h *siteHost) search(hasEnded func(context.Context) bool) {
	s := h.site
	if h.hasSiteHub() || s.finishing {
		return
	}

	previous := h.lastSearch()
	done := make(chan struct{})
	h.searched = done
	s.searches.Add(1)
	s.owner.spawn(func(ctx context.Context) {
		defer s.searches.Add(-1)
		defer close(done)
		<-previous
		if hasEnded != nil && !hasEnded(ctx) {
			return
		}
		if err := h.collectAfterPilot(ctx); err != nil && ctx.Err() == nil {
			s.status.warnOf(err)
		}
	})
}

// lastSearch returns a channel that is closed when the host's searches have ended. The caller holds the site's lock.
func (h *siteHost) lastSearch() <-chan struct{} {
	if h.searched == nil {
		return closedChannel
	}
	return h.searched
}

// awaitSearch delays a new pilot, which would otherwise get the work that its predecessor has finished.
func (h *siteHost) awaitSearch() {
	h.site.mu.Lock()
	searched := h.lastSearch()
	h.site.mu.Unlock()
	<-searched
}

// collectAfterPilot gives a collector time to report the results on the host, if there are any.
func (h *siteHost) collectAfterPilot(ctx context.Context) error {
	found := false
	err := h.site.login.retry(ctx, h.Host, "looking for results on "+h.Hostname, func() (err error) {
		found, err = h.hasResults(ctx)
		return err
	})
	if err != nil || !found {
		return nil //nolint:nilerr // the start of the next pilot or the cleanup reports a host that fails
	}

	if !h.startedHub.Load() {
		if err := h.restartAgent(ctx, func() error { return h.startCollector(ctx) }); err != nil {
			return err
		}
	}
	backoff.Sleep(ctx, collectorDelay)
	return nil
}

// searchForEarlierPilots searches a host unless count pilots of the previous launcher answer.
func (h *siteHost) searchForEarlierPilots(count int) {
	s := h.site
	lacksPilot := func(ctx context.Context) bool {
		for began := time.Now(); s.earlier.Alive(ctx, h.Hostname) < count; {
			if time.Since(began) >= rejoinTime && !s.hasNewHub() {
				return true
			}
			if !backoff.Sleep(ctx, hubPoll) {
				break
			}
		}
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	h.search(lacksPilot)
}

// searchInstanceOf begins to search the instance of a pilot that has ended, and returns it. It returns nil if there is no
// need to.
func (d *cloudDriver) searchInstanceOf(p wire.Peer, why wire.Reason) *siteHost {
	hasInstance := why.Code != wire.ReasonInstanceEnded && why.Code != wire.ReasonSpotReclaimed && why.Code != wire.ReasonNotNeeded
	if !hasInstance || !d.Searches() || d.deps.Demand.Over() {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.hostOf(p)
	if h == nil || h.hasSiteHub() {
		return nil
	}
	h.search(nil)
	return h
}

// awaitCollected waits until an instance has been searched, and the results and checkpoints that its collector has reported
// are delivered.
func (d *cloudDriver) awaitCollected(ctx context.Context, h *siteHost) {
	if !d.awaitInstanceSearch(ctx, h) && ctx.Err() == nil {
		d.status.warnOf(fmt.Errorf("the instance %s has not answered for %s, and is terminated; any results on its disk are computed again",
			h.Hostname, format.FormatDuration(d.config.StartTimeout())))
	}

	isDownloading := func() bool { return d.hasUndelivered(ctx, h) || d.deps.Demand.NeedsHubs(d.Name()) }
	for isDownloading() && backoff.Sleep(ctx, time.Second) {
		// The download continues.
	}
}

// awaitInstanceSearch reports whether the search of an instance ends within the site's timeout, which limits the cost of
// one that does not answer. The timeout begins again after this machine was asleep or offline.
// See TestSearchOfInstanceIsDisturbed.
func (d *cloudDriver) awaitInstanceSearch(ctx context.Context, h *siteHost) bool {
	d.mu.Lock()
	searched := h.lastSearch()
	d.mu.Unlock()

	sleeps := d.owner.sleeps.Watch()
	for began := time.Now(); time.Since(began) < d.config.StartTimeout(); {
		select {
		case <-searched:
			return true
		case <-timing.After(ctx, time.Second):
		case <-ctx.Done():
			return false
		}
		if d.isOffline(ctx) || sleeps.Slept() > 0 {
			began = time.Now()
		}
	}
	return false
}

// isOffline reports whether this machine has probably lost its network.
func (d *cloudDriver) isOffline(ctx context.Context) bool {
	var isCutOff bool
	err := d.deps.Node.Call(ctx, func(now mono.Instant, n *core.Node) { isCutOff = n.IsCutOff(now) })
	return err == nil && isCutOff
}

// hasUndelivered reports whether a job waits for results that a node on the instance has reported.
func (d *cloudDriver) hasUndelivered(ctx context.Context, h *siteHost) bool {
	var busy map[string]bool
	err := d.deps.Node.Call(ctx, func(_ mono.Instant, n *core.Node) { _, busy = core.HostsOf(n, d.Name()).Load(nil) })
	return err == nil && busy[h.Hostname]
}

// searchAfterEarlierPilot searches an instance whose pilot has ended before this launcher took over.
func (h rentedHost) searchAfterEarlierPilot() {
	d := h.driver
	if d.earlier == nil || d.earlier.Pilots[h.Behind] == 0 {
		return
	}

	d.mu.Lock()
	h.search(nil)
	d.mu.Unlock()
	h.awaitSearch()
}
