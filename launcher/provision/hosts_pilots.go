package provision

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/pace"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// slowJoin is the time from the start of a pilot after which the user is told that it has not joined.
const slowJoin = 30 * time.Second

// joinTimeout returns how long a pilot of a site may take from its start until it joins.
func joinTimeout(site *sites.Site) time.Duration {
	if len(site.Setup) == 0 {
		return site.StartTimeout()
	}
	return site.StartTimeout() + loginenv.SetupTimeout
}

// slowJoinNote returns a function that explains, once, why the site's pilots may not have joined yet.
func slowJoinNote(s *Site) func() {
	return sync.OnceFunc(func() {
		causes := "a slow host"
		if s.traits.Scheduler != "" {
			causes = "a prolog"
		}
		if len(s.config.Setup) > 0 {
			causes += ", the site's setup commands"
		}

		s.status.note(fmt.Sprintf("a pilot has not connected after %v, possibly because of %s or a firewall; waiting up to %s",
			slowJoin, causes, format.FormatDuration(joinTimeout(s.config))))
	})
}

// A pilotStart is one pilot that the launcher has started on a host. The pilot reports the field number
// when it joins. The site's mutex guards the fields after the blank line.
type pilotStart struct {
	host   *siteHost
	number uint32
	began  time.Time
	up     chan struct{} // closed when the pilot joins

	process   gat.JobID // empty if unknown
	submitted bool      // the pilot is counted in the site's status
	joined    bool
	missed    bool // the pilot did not join, and is counted in hostsDriver.missed
	replaced  bool // another pilot was started to replace this one, or is about to be
}

// startPilots starts count pilots on a host, minus those that a previous launcher has started.
func (d *hostsDriver) startPilots(ctx context.Context, h *siteHost, count int) error {
	if d.earlier != nil {
		count = d.adoptPilots(ctx, h, count)
		h.awaitSearch()
		if err := h.collectForEndedJob(ctx); err != nil {
			return err
		}
	}
	for range count {
		if err := d.startPilot(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// adoptPilots waits for the pilots that a previous launcher has started on a host, and returns
// how many of count are missing.
func (d *hostsDriver) adoptPilots(ctx context.Context, h *siteHost, count int) int {
	started := d.earlier.Pilots[h.Behind]
	d.update(func() { h.pilots = started })
	if len(h.hubsForPilots()) == 0 {
		d.wg.Go(func() { h.connectToEarlierPilots(started) })
	}

	if !d.earlier.Ended {
		h.searchForEarlierPilots(count)
	}
	if !d.earlier.Wanted(ctx) {
		return 0
	}

	d.countCores(h)
	alive := d.earlier.Alive(ctx, h.Hostname)
	d.status.change(func(c *record.SiteChanged) { c.Submitted += alive })
	return count - alive
}

// connectToEarlierPilots maintains the connections to the pilots of a previous launcher, until all have ended.
func (h *siteHost) connectToEarlierPilots(count int) {
	s := h.site
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() { h.maintainConnection(s.owner.life, h.pilotSocket(i), closedChannel, nil) })
	}
	wg.Wait()
	s.deserted.Store(!s.traits.Hub)
}

// countCores adds a host's cores to the site's limit on workers.
func (d *hostsDriver) countCores(h *siteHost) {
	d.mu.Lock()
	h.hasPilot = true
	d.mu.Unlock()
	d.UpdateLimit()
}

// startPilot starts one pilot. A pilot without a hub listens on a socket until the launcher connects to
// it.
func (d *hostsDriver) startPilot(ctx context.Context, h *siteHost) error {
	if d.isDropped() {
		return nil
	}
	d.countCores(h)

	rec := d.cfg.bootRecord(&d.request, wire.RolePilot)
	rec.Hubs = h.hubsForPilots()
	dialed := len(rec.Hubs) == 0
	rec.Walltime = max(rec.Walltime, boot.Duration(h.pilotWalltime))

	token := h.pilotToken
	var err error
	switch {
	case dialed:
		d.warnOfBypassedHub(h)
		token = newToken(wire.RolePilot, 1)
		err = d.tokens.atLauncher(token)
	case h.Behind != "":
		d.awaitRentedHub(ctx)
		rec.Hubs = d.withPublicHubs(rec.Hubs)
		// Repeat the admission, because a site with a public hub may have been added meanwhile.
		err = d.admitViaPublicHubs(token)
	}
	if err != nil {
		return err
	}

	start, number := d.newStart(h)
	rec.Start = start.number
	if h.bulk || dialed {
		rec.Socket = h.pilotSocket(number)
	}

	p, err := h.startAgent(ctx, record.KindPilot, rec, token)
	if err != nil {
		return err
	}
	d.status.change(func(c *record.SiteChanged) { c.Submitted++ })
	d.mu.Lock()
	start.submitted = true
	start.process = p.id
	d.mu.Unlock()

	// Cloud instances need no watcher: package cloud replaces the whole instance if its pilot does not
	// join.
	if h.instanceCtx == nil {
		d.wg.Go(func() { d.watchStart(h.life(), start, p) })
	}
	if dialed {
		d.wg.Go(func() { h.maintainConnection(d.owner.life, rec.Socket, p.exited, nil) })
	}
	return nil
}

// warnOfBypassedHub warns once if the launcher must dial a pilot although the site has a hub. The site is still reported
// as able to continue alone, because that depends on its hub.
func (d *hostsDriver) warnOfBypassedHub(h *siteHost) {
	if !d.traits.Hub {
		return
	}
	d.bypassWarning.Do(func() {
		text := fmt.Sprintf("the hub has no port for some hosts, such as %s, so their pilots depend on your login", h.Hostname)
		d.status.warn(hint.Add(text, "keep this machine online until the run ends"))
	})
}

// newStart registers a pilot that is about to be started, and also returns its position among the pilots
// of its host. The number that identifies the pilot is random, since pilots of a previous launcher may
// still exist.
func (d *hostsDriver) newStart(h *siteHost) (start *pilotStart, position int) {
	start = &pilotStart{host: h, began: time.Now(), up: make(chan struct{})}
	d.mu.Lock()
	defer d.mu.Unlock()
	for start.number == 0 || d.starts[start.number] != nil {
		start.number = rand.Uint32()
	}
	d.starts[start.number] = start
	h.pilots++
	return start, h.pilots - 1
}

// awaited reports whether a pilot is still expected to join. The caller holds the site's lock.
func (d *hostsDriver) awaited(start *pilotStart) bool {
	return !start.joined && !start.missed && !d.finishing
}

// deadline returns the time by which a pilot must have joined, and whether it is still expected to join. A
// busy hub admits pilots one after another, so the deadline is extended while other pilots of the site are
// joining.
func (d *hostsDriver) deadline(start *pilotStart, began time.Time) (time.Time, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	deadline := began.Add(joinTimeout(d.config))
	if quiet := d.lastJoin.Add(time.Minute); quiet.After(deadline) {
		deadline = quiet
	}
	return deadline, d.awaited(start)
}

// watchStart handles a pilot that exits before it joins, or that never joins. It polls the host only until
// the pilot has joined.
func (d *hostsDriver) watchStart(ctx context.Context, start *pilotStart, p agentProcess) {
	h := start.host
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	exited := make(chan int, 1)
	d.wg.Go(func() {
		if status, ok := h.awaitExit(ctx, p); ok {
			exited <- status.Exit
		}
	})

	for began, wait := time.Now(), slowJoin; ; {
		select {
		case <-ctx.Done():
			return
		case <-start.up:
			return
		case exit := <-exited:
			if _, awaited := d.deadline(start, began); awaited {
				d.neverJoined(start, "exited before it connected", h.lastOutput(ctx, p), exit)
			}
			return
		case <-timing.After(ctx, wait):
		}

		deadline, awaited := d.deadline(start, began)
		if !awaited {
			return
		}
		wait = time.Until(deadline)
		if wait <= 0 {
			output := h.lastOutput(ctx, p)
			d.cancelLate(ctx, h, p)
			d.neverJoined(start, fmt.Sprintf("started but did not connect within %v", joinTimeout(d.config)), output, 0)
			return
		}
		d.noteSlowJoin()
	}
}

// cancelLate kills a pilot that has not joined in time. If it joined later in addition to its replacement,
// the two would offer the host's slots twice.
func (d *hostsDriver) cancelLate(ctx context.Context, h *siteHost, p agentProcess) {
	if p.id == "" || broken(h.Host) {
		return
	}
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	if err := h.Gat.Cancel(ctx, p.id); err != nil {
		d.log.Info("cannot kill a late pilot", "host", h.Hostname, "error", err)
	}
}

// neverJoined handles a pilot that did not join. It replaces a pilot that was killed or suspended for too
// long. It does not replace one that printed an error, because the next would fail too.
func (d *hostsDriver) neverJoined(start *pilotStart, symptom string, output host.AgentOutput, exit int) {
	h := start.host
	symptom = fmt.Sprintf("a pilot on %s %s", h.Hostname, symptom)
	err := host.Denied(d.Name(), h.Hostname, output.Reason, exit)
	retry := err == nil && (output.Text == "" || output.Reason.Code == wire.ReasonNotAdmitted)
	if err == nil {
		err = gat.SiteErrorf(d.Name(), "%s%s", symptom, format.Because(output.Text))
	}

	failed := false
	d.update(func() {
		if !d.awaited(start) {
			return
		}
		start.missed = true
		d.missed++
		start.replaced = retry && d.replacePilot(h, start, wire.Reason{}, symptom)
		failed = !start.replaced
		if failed {
			d.err = err
		}
	})

	if failed {
		d.status.pilotFailed(err)
	}
}

// hostOf returns the host on which a pilot was started, or nil. The caller holds the site's lock.
func (d *hostsDriver) hostOf(p wire.Peer) *siteHost {
	if start := d.starts[p.Start]; start != nil {
		return start.host
	}

	// A previous launcher may have started the pilot. A host without pilots may be in the middle of its probe,
	// which writes Hostname without the lock.
	for _, h := range d.hosts {
		if h.pilots > 0 && h.Hostname == p.Name {
			return h
		}
	}
	return nil
}

func (d *hostsDriver) hostName(p wire.Peer) (name string, cleaned bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.hostOf(p); h != nil {
		name = h.Behind
	}
	return name, true
}

func (d *hostsDriver) pilotUp(p wire.Peer) {
	d.mu.Lock()
	d.joined++
	d.dormant = false
	d.lastJoin = time.Now()
	if start := d.starts[p.Start]; start != nil {
		if start.missed { // the pilot has joined after its timeout
			d.missed--
		}
		if !start.joined {
			close(start.up)
		}
		start.joined = true
		start.missed = false
	}

	if h := d.hostOf(p); h != nil && !d.finishing {
		d.wg.Go(func() { h.bypassHub(h.life()) })
	}
	d.mu.Unlock()

	d.status.change(func(c *record.SiteChanged) { countUp(c, p) })
}

func (d *hostsDriver) pilotDown(p wire.Peer, reason wire.Reason) {
	idle := d.leftIdle(reason)
	betweenJobs := idle && d.deps.Demand.Workload().Jobs == 0
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.hostOf(p)
	start := d.starts[p.Start]
	planned := reason.Code == wire.ReasonWalltime && d.config.Walltime > 0
	if h != nil {
		h.filesExpired = reason.IsGoodbye() // the last pilot to leave removes the files
	}
	isWorkLeft := !betweenJobs && !d.deps.Demand.Over()
	if h != nil && isWorkLeft {
		h.search(nil)
	}

	switch {
	case h == nil, start != nil && start.replaced: // the host is unknown, or this pilot has been replaced already
	case d.isDropped(): // no pilot is started again
	case idle && !d.status.is(record.SiteFailed):
		d.idleHosts = append(d.idleHosts, h)
		d.dormant = betweenJobs
	case planned && !d.finishing && !d.deps.Demand.Over():
		h.pace.Progress()
		d.restartPilot(h, 0) // a planned end is no loss
	case reason.Code == wire.ReasonNoWork:
		d.replacePilot(h, start, reason, "")
	case timedOut(reason):
		// The pilot may return before it is ended. Without this, its exit would start a second replacement.
		// See TestReturningPilotIsReplacedOnce.
		if start != nil {
			start.replaced = true
		}

		d.deploying++
		d.owner.spawn(func(ctx context.Context) {
			d.endSilent(ctx, h, start)
			d.update(func() {
				d.deploying--
				d.replacePilot(h, start, reason, goneText(p, reason))
			})
		})
	default:
		d.replacePilot(h, start, reason, goneText(p, reason))
	}
}

// endSilentTimeout limits the attempt to kill a pilot whose host has already been silent for long.
const endSilentTimeout = time.Minute

// endSilent kills a pilot that was given up for its silence, so that it cannot wake beside its replacement. The
// start is nil for the pilot of a previous launcher.
func (d *hostsDriver) endSilent(ctx context.Context, h *siteHost, start *pilotStart) {
	var id gat.JobID
	d.mu.Lock()
	if start != nil {
		id = start.process
	}
	d.mu.Unlock()

	limited, cancel := timing.WithTimeout(ctx, endSilentTimeout)
	defer cancel()
	if (id == "" || h.Gat.Cancel(limited, id) != nil) && ctx.Err() == nil {
		d.status.warn(fmt.Sprintf("cannot end the silent pilot on %s, so its program may still be running there", h.Hostname))
	}
}

func (d *hostsDriver) watchPilot(ctx context.Context, p wire.Peer) iter.Seq2[gat.JobStatus, error] {
	d.mu.Lock()
	defer d.mu.Unlock()
	if start := d.starts[p.Start]; start != nil && start.process != "" {
		start.host.Gat.PollSoon()
		return start.host.Gat.Watch(ctx, start.process)
	}
	return noStatuses
}

func (d *hostsDriver) pilotDenied(p wire.Peer, err error) {
	d.update(func() {
		d.err = err
		if start := d.starts[p.Start]; start != nil && d.awaited(start) {
			start.missed = true // mark the pilot as handled, so that its exit is not reported again
			d.missed++
		}
	})
	d.status.pilotFailed(err)
}

// replacePilot starts a pilot to replace a lost one, after a delay that grows while the host's pilots end soon. It gives up
// after [Site.maxDeaths]. It reports whether it starts one, and then warns with the text gone, unless that is empty.
// The start is nil for the pilot of a previous launcher. The caller holds the site's lock.
func (d *hostsDriver) replacePilot(h *siteHost, start *pilotStart, why wire.Reason, gone string) bool {
	mayBeKilled := d.countsAllDeaths() && !why.IsPlanned() && !timedOut(why)
	delay := d.paceOf(h, start, mayBeKilled)
	isHopeless := (mayBeKilled || !d.worked) && h.pace.Setbacks() > d.maxDeaths()
	isOver := d.stopped || d.finishing || d.deps.Demand.Over()
	if isHopeless || isOver {
		return false
	}

	if gone != "" {
		text := gone + "; starting another"
		if delay >= slowStep {
			text += " in " + format.FormatDuration(delay)
		}
		d.status.warnWithCode(record.WarnPilotRestarted, text)
	}
	d.restartPilot(h, delay)
	return true
}

// paceOf records the end of a host's pilot, and returns the delay before the next one. The caller holds the site's lock.
func (d *hostsDriver) paceOf(h *siteHost, start *pilotStart, mayBeKilled bool) time.Duration {
	if _, hasProgressed := d.progressedOn.LoadAndDelete(h.Hostname); hasProgressed {
		h.pace.Progress()
	}
	d.worked = d.worked || d.progressed.Load()
	if start == nil {
		return 0
	}

	var lived time.Duration
	if start.joined {
		lived = time.Since(start.began.Round(0))
	}
	d.worked = d.worked || lived >= pace.ProvenLife
	if lived >= pace.HealthyLife && !mayBeKilled {
		h.pace.Progress()
		return 0
	}

	now := mono.At(time.Since(d.began))
	h.pace.Setback(now, mono.At(start.began.Sub(d.began)))
	return max(0, h.pace.ResumeAt().Sub(now))
}

// restartPilot starts a pilot in the background after a delay, on a host that has had one. The caller holds the
// site's lock.
func (d *hostsDriver) restartPilot(h *siteHost, delay time.Duration) {
	d.deploying++
	if d.waitsForWork() && !d.status.is(record.SiteFailed) {
		d.err = nil // forget the error of an earlier attempt to start a pilot
	}

	dormant := d.dormant
	d.owner.spawn(func(ctx context.Context) {
		var err error
		if delay > 0 && !backoff.Sleep(ctx, delay) {
			err = ctx.Err()
		} else if dormant {
			err = d.checkReachable(ctx, h)
		}
		if err == nil {
			h.awaitSearch()
			err = h.restartAgent(ctx, func() error { return d.startPilot(ctx, h) })
		}
		if err != nil && ctx.Err() == nil {
			d.status.warnOf(err)
		}
		canWait := err != nil && d.waitsForWork()
		needsUser := canWait && errors.Is(err, gat.ErrDetached)

		d.update(func() {
			d.deploying--
			if needsUser || (canWait && d.status.is(record.SiteDetached)) {
				d.idleHosts = append(d.idleHosts, h) // retry when the login is restored
				d.userLogin = nil
			}
			if needsUser {
				d.userLogin = d.login.nextRedial()
			} else if err != nil && d.err == nil && ctx.Err() == nil {
				d.err = err
			}
		})
	})
}

// checkReachable fails if a host does not answer and the connection to its site is known to be lost. A new job has no
// work at the site, so it does not wait for the lease. It does wait for a login that needs the user.
func (d *hostsDriver) checkReachable(ctx context.Context, h *siteHost) error {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	return d.login.retry(ctx, h.Host, "connecting to "+h.Hostname, func() error {
		_, err := h.maintainer.equipped(ctx, h)
		if d.status.is(record.SiteDetached) && !errors.Is(err, gat.ErrDetached) {
			giveUp()
		}
		return err
	})
}

// nudge restarts the pilots that left for lack of work, if there is work for them again.
func (d *hostsDriver) nudge() {
	d.mu.Lock()
	wake := d.mayWake() && (d.userLogin == nil || isClosed(d.userLogin))
	d.mu.Unlock()
	if wake {
		wake, _ = d.deps.Demand.Wants(time.Now(), d.Name())
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if !wake {
		return
	}
	for len(d.idleHosts) > 0 && d.deploying < host.MaxHosts && !d.deps.Demand.Over() {
		d.restartPilot(d.idleHosts[0], 0)
		d.idleHosts = d.idleHosts[1:]
	}
}

// mayWake reports whether the site has pilots that exited for lack of work and could be restarted, and is
// not known to be unreachable. The caller holds the site's mutex.
func (d *hostsDriver) mayWake() bool {
	return len(d.idleHosts) > 0 && (!d.status.is(record.SiteDetached) || d.err == nil)
}

func (d *hostsDriver) mayGrow() bool {
	return d.status.get().Submitted > d.joined+d.missed || d.mayWake()
}

func (d *hostsDriver) stop(error) {
	d.update(func() {
		d.missed = max(d.missed, d.status.get().Submitted-d.joined)
		d.stopped = true
		d.idleHosts = nil
		for _, start := range d.starts {
			if start.submitted { // a pilot that is still being started is not counted above, so its watcher must count it
				start.missed = !start.joined
			}
		}
	})
}
