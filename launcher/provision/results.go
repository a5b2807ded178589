package provision

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// This file finds the undelivered results on a site's hosts, and starts the hubs that offer them to a later launcher.

// ExpectResults records that a site has results which the launcher has not stored.
func (p *Provisioner) ExpectResults() { p.expects.Store(true) }

// ExpectsResults reports whether [Provisioner.ExpectResults] has been called.
func (p *Provisioner) ExpectsResults() bool { return p.expects.Load() }

// HeldAt returns the host and the directory in which the results of a hub or pilot wait for a launcher. For a pilot in
// a batch job or on an instance, those are the hub's. The directory is empty if there is none.
func (s *Site) HeldAt(p wire.Peer) (hostName, dir string) {
	behind := s.Behind(p)
	if p.Job != "" || s.Paid() {
		behind = s.HubInstance()
	}

	for _, h := range s.allHosts() {
		switch {
		case h.Behind != behind: // another host
		case h.shared != nil:
			return h.Hostname, h.shared.Dir().Path()
		case p.Job == "" || s.traits.Hub:
			return h.Hostname, h.Dir().Path()
		}
	}
	return "", ""
}

// deleteTimeout limits [Site.deleteStored]. A copy that remains is kept like an undelivered result.
const deleteTimeout = 3 * time.Second

// deleteStored deletes the site's copies of stored results, so that they do not keep the cleanup from removing its
// directories.
func (s *Site) deleteStored(ctx context.Context) {
	if !s.keepsResults() {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, deleteTimeout)
	defer cancel()

	// A stream to an unreachable site may block beyond the end of ctx, until its link is given up.
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.deps.DeleteStored(ctx, s.Name())
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		s.cleaner.waited += deleteTimeout
	}
}

// recordResults adds a session's directory with undelivered results to the ledger, unless it is there already.
func (s *Site) recordResults(hostName, dir string) error {
	isListed := func(m record.Resource) bool { return m.HasResults() && m.Details.Path == dir }
	if len(s.ledger.open(hostName, isListed)) > 0 {
		return nil
	}

	return s.ledger.addExisting(record.KindResults, hostName, record.Details{Path: dir})
}

// A resultsPlace identifies a directory with undelivered results.
type resultsPlace struct{ site, host, path string }

// noteKept records a directory that the cleanup has left because of its results.
func (h *siteHost) noteKept(ctx context.Context, path string) error {
	s := h.site
	dir, _ := host.ResultsDir(path)
	if _, attachable := h.maintainer.results(ctx, h, dir); !attachable {
		s.owner.unsendable.Store(resultsPlace{s.Name(), h.Behind, path}, true)
	}
	return s.recordResults(h.Behind, path)
}

// MayDownload reports whether a ledger entry is a directory from which a later launcher may download results. One that
// has only files that cannot be sent is not.
func (p *Provisioner) MayDownload(m record.Resource) bool {
	_, isUnsendable := p.unsendable.Load(resultsPlace{m.Site, m.Host, m.Details.Path})
	return m.HasResults() && !isUnsendable
}

// hasSiteHub reports whether the site's hub runs on this host. It reads no other host's disk.
func (h *siteHost) hasSiteHub() bool { return h.site.traits.Hub && h.Behind == h.site.HubInstance() }

// collectForEndedJob starts a collector if the launcher has taken over an ended job, and the host has results and no
// other hub.
func (h *siteHost) collectForEndedJob(ctx context.Context) error {
	s := h.site
	jobHasEnded := s.earlier != nil && s.earlier.Ended
	if !jobHasEnded || h.hasSiteHub() {
		return nil
	}
	if found, _ := h.hasResults(ctx); !found { // after an error, the cleanup asks again
		return nil
	}
	return h.startCollector(ctx)
}

// hasResults reports whether the host holds results or checkpoints.
func (h *siteHost) hasResults(ctx context.Context) (bool, error) {
	s := h.site
	isListed := len(s.ledger.open(h.Behind, record.Resource.HasResults)) > 0
	if isListed {
		return true, nil
	}
	if !s.traits.Remote {
		return !held.InDir(s.Name(), h.Dir().Path()).IsEmpty(), nil
	}
	_, found, err := h.Results(ctx, h.Dir())
	return found, err
}

// startCollector starts a hub that only offers the results on the host.
func (h *siteHost) startCollector(ctx context.Context) error {
	s := h.site
	h.isCollector = true
	if s.traits.Remote {
		return h.startHub(ctx, true)
	}

	// This machine may have no shell for the relay command, so the hub dials the launcher, as the pilots do.
	t := newToken(wire.RoleHub, 1)
	if err := s.tokens.atLauncher(t); err != nil {
		return err
	}
	rec := s.cfg.bootRecord(&s.request, wire.RoleHub)
	rec.Hubs = h.pilotHubs
	h.startedHub.Store(true)
	_, err := h.startAgent(ctx, record.KindHub, rec, t)
	return err
}

// ExpectedHubs returns the number of hubs that the launcher has started or adopted at the site. It reports false while
// it may start more, or pilots may still join a new hub. A site that has failed has none.
func (s *Site) ExpectedHubs() (n int, final bool) {
	if s.Failure() != nil {
		return 0, true
	}
	for _, h := range s.allHosts() {
		if h.startedHub.Load() {
			n++
		}
	}

	if s.hasNewHub() {
		return n, false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	hadHub := s.earlier != nil && s.earlier.HasHub
	awaitsInstance := s.traits.Paid && hadHub && n == 0
	return n, s.deploying == 0 && !awaitsInstance
}

// idleSearchInterval is the time between two searches of [cloudDriver.findResultsIfIdle].
const idleSearchInterval = time.Minute

// findResultsIfIdle calls findResults while the hub's instance is idle, and the launcher may lack some
// results. The planner would otherwise release the instance. See TestSessionKeepsInstanceWithResults.
func (d *cloudDriver) findResultsIfIdle(ctx context.Context, demand budget.Demand) {
	isIdle := !demand.Unknown && !demand.Busy[d.HubInstance()]
	mayLackResults := d.deps.Keys.HasEndedJob() || d.owner.ExpectsResults()
	if !isIdle || !mayLackResults {
		d.searchedAt = time.Time{}
		return
	}
	if time.Since(d.searchedAt) >= idleSearchInterval {
		d.findResults(ctx)
		d.searchedAt = time.Now()
	}
}

// missedEarlierHub reports whether the previous launcher's hub may have results, and this launcher has not got as far as
// any instance that it could ask. See TestAttachIsStoppedBeforeInstanceAnswers.
func (d *cloudDriver) missedEarlierHub() bool {
	hadHub := d.earlier != nil && d.earlier.HasHub
	return hadHub && !d.hasStartedHub() && d.keepsResults()
}

// hubExitTimeout is how long [cloudDriver.gatherResults] waits. A hub waits ten seconds for its pilots.
const hubExitTimeout = 12 * time.Second

// gatherResults asks the pilots and the hub to exit, and waits for the hub. The pilots give it their undelivered results
// first, so that its instance is usually the only one that must keep running.
func (d *cloudDriver) gatherResults(ctx context.Context) {
	if !d.keepsResults() {
		return
	}

	d.retire(ctx)
	pollWhile(ctx, hubExitTimeout, d.isHubConnected)
}

// findResults brings the ledger's list of the instances with undelivered results up to date. An instance that does not
// answer may have results if it has run a hub or pilot, or is listed already.
func (d *cloudDriver) findResults(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(context.WithoutCancel(ctx), cleanSilence)
	defer cancel()

	var wg sync.WaitGroup
	for _, h := range d.allHosts() {
		wg.Go(func() {
			if err := d.findResultsOn(ctx, h); err != nil {
				d.log.Warn("cannot record the results on an instance", "instance", h.Behind, "error", err)
				d.renter.Spare() // only the ledger would keep the instance running
			}
		})
	}
	wg.Wait()
}

func (d *cloudDriver) findResultsOn(ctx context.Context, h *siteHost) error {
	mayHaveResults := func(dir host.Dir) bool {
		if !d.keepsResults() {
			return false
		}
		_, attachable, err := h.Results(ctx, dir)
		return attachable || err != nil
	}

	gone := slices.DeleteFunc(d.ledger.open(h.Behind, record.Resource.HasResults), func(m record.Resource) bool {
		dir, _ := host.ResultsDir(m.Details.Path)
		return mayHaveResults(dir)
	})
	if err := d.ledger.removeAll(gone, "downloaded"); err != nil {
		return err
	}

	d.mu.Lock()
	hadAgent := h.agents > 0 || h.pilots > 0 || h.startedHub.Load()
	d.mu.Unlock()
	if hadAgent && mayHaveResults(h.Dir()) {
		return d.recordResults(h.Behind, h.Dir().Path())
	}
	return nil
}
