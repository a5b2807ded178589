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
	runjob "github.com/zorilla-grid/zorilla/pilot/core/job"
)

// This file finds the undelivered results on a site's hosts, and starts the hubs that offer them to a later launcher.

// recordResults adds a session's directory with undelivered results to the ledger, unless it is there already.
func (s *Site) recordResults(hostName, dir string) error {
	isListed := func(m record.Resource) bool { return m.HasResults() && m.Details.Path == dir }
	if len(s.ledger.open(hostName, isListed)) > 0 {
		return nil
	}

	until := time.Now().Add(runjob.Retention(s.login.lease)).Truncate(time.Second)
	return s.ledger.addExisting(record.KindResults, hostName, record.Details{Path: dir, Until: until})
}

// startCollector starts a hub that only offers the results of an ended job, if the host has some and no other hub.
func (h *siteHost) startCollector(ctx context.Context) error {
	s := h.site
	hasSiteHub := s.traits.Hub && h.Behind == s.HubInstance()
	jobHasEnded := s.earlier != nil && s.earlier.Ended
	if !jobHasEnded || hasSiteHub {
		return nil
	}

	// The ledger does not list the results that a pilot has rescued after its launcher had ended.
	hasResults := len(s.ledger.open(h.Behind, record.Resource.HasResults)) > 0
	if !hasResults && s.traits.Remote {
		_, hasResults, _ = h.Results(ctx, h.Dir()) // after an error, the cleanup asks again
	}
	if !hasResults {
		return nil
	}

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

// findResultsIfIdle calls findResults while the hub's instance is idle, and a job of the session has ended with results
// that the launcher may lack. The planner would otherwise release the instance. See TestSessionKeepsInstanceWithResults.
func (d *cloudDriver) findResultsIfIdle(ctx context.Context, demand budget.Demand) {
	isIdle := !demand.Unknown && !demand.Busy[d.HubInstance()]
	if !isIdle || !d.deps.Keys.HasEndedJob() {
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
// first, so that [cloudDriver.findResults] finds those too.
func (d *cloudDriver) gatherResults(ctx context.Context) {
	if !d.keepsResults() {
		return
	}

	d.retire(ctx)
	pollWhile(ctx, hubExitTimeout, d.isHubConnected)
}

// findResults brings the ledger's list of the instances with undelivered results up to date. An instance that does not
// answer may have results if it has run the hub, or is listed already.
func (d *cloudDriver) findResults(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(context.WithoutCancel(ctx), cleanSilence)
	defer cancel()

	var wg sync.WaitGroup
	for _, h := range d.allHosts() {
		wg.Go(func() {
			if err := d.findResultsOn(ctx, h); err != nil {
				d.log.Warn("cannot record the results on an instance", "instance", h.Behind, "error", err)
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

	if h.startedHub.Load() && mayHaveResults(h.Dir()) {
		return d.recordResults(h.Behind, h.Dir().Path())
	}
	return nil
}
