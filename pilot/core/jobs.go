package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// MaxJobs is how many jobs one node can manage at a time.
const MaxJobs = 256

// tickDelay is the maximum delay between a change in a managed job and the next check of the jobs' timers.
// It avoids checking the timers for every message.
const tickDelay = 50 * time.Millisecond

// jobs holds the jobs of which this node is the primary or a standby manager. It receives all messages about jobs,
// and passes those for a pilot on to hosting.
type jobs struct {
	overlay  *member.Node
	slots    *slots
	out      outbox
	mandates mandates
	hosting  hosting

	primaries    []*primary // in order of submission
	managerRoles []*managerRole
	next         mono.Instant      // when tickJobs is due
	allotted     map[string]int    // maximum workers of one job, by site; see [Node.Allot]
	dropped      []string          // see [DropSite]
	droppedJobs  map[batchJob]bool // see [DropBatchJobs]
	idle         *idlePilots       // nil except on a hub whose launcher is away
}

func (js *jobs) init(now mono.Instant, overlay *member.Node, ss *slots, takeTurns bool) {
	*js = jobs{overlay: overlay, slots: ss, mandates: mandates{overlay}, next: now.Add(time.Hour)}
	js.droppedJobs = make(map[batchJob]bool)
	js.hosting = hosting{
		overlay:     overlay,
		slots:       ss,
		out:         &js.out,
		mandates:    js.mandates,
		signedEndOf: func(id wire.JobID) *wire.Closed { return js.signedEnd(js.primary(id)) },
		takesTurns:  takeTurns,
	}
}

type primary struct {
	*job.Primary
	id       wire.JobID
	search   flood.Search
	searchAt mono.Instant       // when the search for slots continues; 0 means when the job changes
	floodAt  mono.Instant       // when to broadcast the next advert, to show that the job still exists
	findSeq  uint64             // Seq of the unanswered Find message, which asks the hub for free slots
	mandate  *wire.Mandate      // nil on a launcher
	place    uint8              // see [wire.Advert]
	closed   *wire.Closed       // the signed Closed message; nil until the job has ended
	losses   []wire.ResultsLost // on a manager: the losses that have not been reported to the launcher

	cancellations cancellations

	lossReports int // on a launcher: see maxLossReports

	appointer   *appointer            // chooses the nodes that stand in for this launcher; nil if the job has none
	membership  *membership.Sequencer // orders the workers' join, leave and election events; nil until a worker makes such a request
	interrupted bool                  // another primary may have ordered such events before membership was set
}

func (js *jobs) primary(id wire.JobID) *primary {
	for _, p := range js.primaries {
		if p.id == id {
			return p
		}
	}
	return nil
}

// receiveJob handles the messages about jobs.
func (js *jobs) receiveJob(now mono.Instant, from wire.NodeID, site string, m wire.Message) {
	if js.hosting.receive(now, from, m) {
		return
	}
	if js.overlay.WasRequeued(from) {
		js.overlay.Send(from, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRequeued}})
		return
	}

	if !js.admit(now, from, site, m) {
		return
	}

	switch m := m.(type) {
	case *wire.Welcome:
		for _, ad := range m.Adverts {
			if l := js.overlay.Link(from); l != nil {
				js.slots.handleAdvert(now, l, ad)
			}
		}
	case *wire.Advert:
		js.slots.receiveAdvert(now, from, m)
	case *wire.Free:
		js.slots.receiveFree(now, from, m)
	case *wire.Tables:
		js.slots.receiveTables(now, from, m)
	case *wire.Find:
		js.slots.receiveFind(now, from, m)
	case *wire.MembershipRequests:
		js.receiveMembershipRequests(now, from, site, m)
	case *wire.MembershipEvents:
		js.hosting.receiveMembershipEvents(now, from, m)
	case *wire.Found:
		js.receiveFound(now, from, m)
	case *wire.Appointment:
		js.receiveAppointment(now, from, m)
	case *wire.Appointed:
		js.receiveAppointed(from, m)
	case *wire.Ranks:
		js.receiveRanks(now, from, m)
	case *wire.Delivered:
		js.receiveDelivered(from, m)
	case *wire.CancelTasks:
		js.receiveCancelTasks(now, from, m)
	case *wire.TasksCancelled:
		js.receiveTasksCancelled(from, m)
	case *wire.SiteTasks:
		js.receiveSiteTasks(now, from, site, m)
	case *wire.ResultsLost:
		js.receiveLosses(site, m)
	case *wire.SiteWorkers:
		js.receiveSiteWorkers(now, from, site, m)
	case *wire.Rejoin:
		js.receiveRejoin(now, from, site, m)
	case *wire.Borrow:
		js.receiveLoan(now, from, site, m.Job, m)
	case *wire.Lend:
		js.receiveLoan(now, from, site, m.Job, m)
	case *wire.Closed:
		js.receiveClosed(now, from, m)
	case *wire.Claim:
		js.overlay.AddLocation(wire.Address{ID: from, Hubs: m.Hubs})
		if p := js.openPrimary(from, m.Job, m.Epoch); p != nil {
			if limited := js.limitClaim(from, site, p, m); limited == m || !p.Postpone(now, from, m) {
				js.takeClaim(now, from, site, p, limited)
			}
			js.absorbJob(now, p)
		}
	case *wire.Release:
		if p := js.primary(m.Job); p != nil && p.Ended() == nil {
			p.Release(now, from, m, js.out.jobEffects())
			js.absorbJob(now, p)
		}
	case *wire.Report:
		if p := js.primary(m.Job); m.Seq == 0 && (p == nil || p.Ended() != nil) {
			return // this report only answers a Stop message and needs no reply
		}

		js.overlay.AddLocation(wire.Address{ID: from, Hubs: m.Hubs})
		if p := js.openPrimary(from, m.Job, m.Epoch); p != nil {
			if js.overlay.RoleOf(from) == wire.RoleHub {
				p.HeldByHub(now, from, site, m, js.out.jobEffects())
			} else {
				p.Pilots.Introduce(now, from, site)
				p.Report(now, from, m, js.out.jobEffects())
			}
			if c := p.Pilots.Postponed(now, from); c != nil {
				if limited := js.limitClaim(from, site, p, c); limited == c || !p.Pilots.Granted(from) {
					js.takeClaim(now, from, site, p, limited)
				}
			}
			js.absorbJob(now, p)
		}
	case *wire.TaskReport:
		if p := js.openPrimary(from, m.Job, 0); p != nil && p.Sweep() != nil {
			hubSite := ""
			if js.overlay.RoleOf(from) == wire.RoleHub {
				hubSite = site
			}
			p.Sweep().Report(now, from, hubSite, m, js.out.jobEffects())
			js.absorbJob(now, p)
		}
	case *wire.Ack:
		if p := js.primary(m.Job); p != nil {
			p.Ack(now, from, m, js.out.jobEffects())
			js.absorbJob(now, p)
		}
	}
}

func (js *jobs) takeClaim(now mono.Instant, from wire.NodeID, site string, p *primary, m *wire.Claim) {
	wanted := p.Wanted(now) > 0
	if k := p.Claim(now, from, site, m, js.out.jobEffects()); k > 0 {
		p.search.Claimed(hubOf(m, js.overlay.Config.ID), k)
		if m.LowPriority && wanted {
			js.out.emit(SlotsBorrowed{Job: p.id, Peer: js.overlay.Describe(from)})
		}
	}
}

// Allot limits the number of workers of each job of this node that may hold slots at a site at one time,
// regardless of what its pilots offer. The caller derives the limit from the resources that it requested
// at the site or knows to exist there.
func (n *Node) Allot(site string, workers int) {
	if n.jobs.allotted == nil {
		n.jobs.allotted = make(map[string]int)
	}
	n.jobs.allotted[site] = workers
	n.jobs.reappointGangs()
}

// limitClaim reduces a pilot's claim m to fit the pilot's resources and its site's limit on workers (see
// [Node.Allot]). It returns m itself if m fits.
func (js *jobs) limitClaim(from wire.NodeID, site string, p *primary, m *wire.Claim) *wire.Claim {
	pilot := js.overlay.Describe(from)
	all, more := p.Pilots.Fits(from, &pilot.Offer)
	why := "it offers slots for only"
	most, limited := js.allotted[site]
	if p.mandate != nil {
		more = min(more, max(0, int(p.mandate.At(site).Workers)-p.Pilots.WorkersAt(site)))
	}

	if limited {
		if most < all {
			all = most
			why = "its site is limited to"
		}
		more = min(more, max(0, most-p.Pilots.WorkersAt(site)))
	}

	isLeaving := js.isDropped(site) || js.droppedJobs[batchJob{site, m.BatchJob}]
	if !p.AllowsSite(site) || isLeaving {
		more = 0
	}
	if int(m.Workers) <= more {
		return m
	}

	if l := js.overlay.Link(from); l != nil && int(m.Workers) > all {
		js.overlay.ReportViolation(l, member.ReasonClaim, fmt.Sprintf("the pilot claimed slots for %d workers, but %s %d", m.Workers, why, all))
	}

	less := *m
	less.Workers = uint32(more)
	return &less
}

// coresOf returns how many cores a worker takes on a pilot.
func (js *jobs) coresOf(pilot wire.NodeID, needs *wire.Requirements) int {
	o := js.overlay.Describe(pilot).Offer
	per, ok := flood.PerWorker(&o, needs)
	if !ok {
		return max(1, int(needs.Cores))
	}
	cores := int(o.Cores)
	if cores == 0 {
		cores = int(o.Slots)
	}
	return (per*cores + int(o.Slots) - 1) / int(o.Slots)
}

// openPrimary returns the state of the managed job that a pilot's message is for. If the job has ended or
// is unknown, it sends the pilot a Closed message and returns nil.
func (js *jobs) openPrimary(from wire.NodeID, id wire.JobID, epoch uint32) *primary {
	p := js.primary(id)
	if js.managerRole(id) != nil && (p == nil || !p.mandate.Covers(js.mandates.siteOf(from))) {
		return nil
	}
	if p == nil || p.Ended() != nil {
		js.overlay.Send(from, &wire.Closed{Job: id, Epoch: epoch, Primary: js.overlay.Config.ID})
		return nil
	}
	return p
}

// receiveClosed handles the end of another node's job.
func (js *jobs) receiveClosed(now mono.Instant, from wire.NodeID, m *wire.Closed) {
	if p := js.primary(m.Job); p != nil && p.Ended() == nil && !p.IsManager() {
		return // only this node can end its own job
	}
	if from == js.overlay.Config.ID && js.primaryOf(m.Job) != from {
		return // a manager cannot end the job
	}

	l := js.overlay.Link(from)
	if l != nil && !js.overlay.Board.Closed(m.Job, m.Primary) && !js.mayClose(now, l, m) {
		return
	}
	if m.Ack && from == m.Primary {
		js.overlay.Send(from, &wire.Ack{Job: m.Job, Epoch: m.Epoch, Of: wire.KindClosed})
	}

	if js.overlay.Board.Close(m.Job, m.Primary) && m.Author != nil {
		on := *m
		on.Ack = false
		js.overlay.Flood(from, &on)
	}
	if c := js.hosting.job(m.Job); c != nil && from == m.Primary && from == c.Leadership.Launcher() {
		c.end = &jobEnd{why: wire.ExitKilled, at: now, isLaunchersOwn: true}
	}
	js.closeJob(now, m.Job, m.Primary)
}

// mayClose reports whether a Closed message really comes from the job's primary. It accepts an unsigned message
// only directly from that node. A node sends an unsigned Closed in reply to a message about a job that it does not
// know, and such a reply is not forwarded.
func (js *jobs) mayClose(now mono.Instant, l *member.Link, m *wire.Closed) bool {
	known := js.primaryOf(m.Job)
	switch {
	case m.Author == nil && l.Peer.ID == m.Primary:
		return known == m.Primary
	case !known.IsZero() && known != m.Primary:
		js.overlay.ReportViolation(l, member.ReasonForged, "the peer tried to end another node's job")
		return false
	case !js.slots.underLimit(now, m.Primary):
		js.overlay.ReportViolation(l, member.ReasonAdverts, "the peer forwarded too many messages that end jobs")
		return false
	}
	return js.slots.isLaunchers(now, l, m.Primary, m.Author, m) && js.slots.countAdvert(now, m.Primary)
}

// primaryOf returns a job's primary or, if that stands in for a launcher, the launcher. It returns zero if the job
// is unknown.
func (js *jobs) primaryOf(id wire.JobID) wire.NodeID {
	if c := js.hosting.job(id); c != nil {
		return c.Leadership.Launcher()
	}
	if js.slots.own != nil {
		for _, c := range js.slots.own.Claims() {
			if c.Job == id {
				return js.mandates.leader(c.Primary, c.Order, c.Place, c.Mandate).By
			}
		}
	}

	if ad := js.overlay.Board.Advert(id); ad != nil {
		return js.mandates.leaderOf(ad).By
	}
	return wire.NodeID{}
}

// signedEnd returns this node's signed message that a job of its own has ended.
func (js *jobs) signedEnd(p *primary) *wire.Closed {
	if p.closed == nil {
		p.closed = &wire.Closed{Job: p.id, Epoch: p.Epoch(), Primary: js.overlay.Config.ID}
		js.overlay.Sign(p.closed, &p.closed.Author)
	}
	return p.closed
}

func (js *jobs) tickSoon(now mono.Instant) { js.next = min(js.next, now.Add(tickDelay)) }

// absorbJob converts the pending effects of a job that this node manages into the node's effects and
// events.
func (js *jobs) absorbJob(now mono.Instant, p *primary) {
	js.tickSoon(now)
	js.hurryAfterOverlap(p)
	jx := js.out.jobEffects()
	adverts := jx.Adverts
	for _, s := range jx.Sandboxed {
		js.out.emit(PilotSandboxed{p.id, js.overlay.Describe(s.Node), s.Sandbox})
	}
	jx.Sandboxed = nil

	if jx.Halted {
		js.out.emit(JobStopping{p.id})
		jx.Halted = false
	}
	for _, u := range jx.Updates {
		js.out.emit(WorkerChanged{Key: u.Key, Change: u.Change,
			Peer: js.overlay.Describe(u.Node), PID: u.PID, Result: u.Result, From: u.From, Reason: u.Reason, Placement: u.Placement, Adopted: u.Adopted})
	}

	p.updateMembership(now, jx.Updates)
	js.scheduleRanks(now, p, jx.Updates)
	p.appointer.noteDeliveries(jx)
	for _, s := range jx.Excluded {
		js.out.emit(PilotExcluded{p.id, js.overlay.Describe(s.Node), s.Reason})
	}

	if d := jx.Dispersed; d != nil {
		js.out.emit(GangDispersed{Job: p.id, Held: d.Held, Missing: d.Missing, Waited: d.Waited, Pause: d.Pause, Idle: p.Counts().Idle})
	}
	if jx.NoQuorum {
		js.out.emit(GangWaits{p.id})
		jx.NoQuorum = false
	}
	if jx.Lingering > 0 || len(jx.Unheard) > 0 {
		e := WorkersLinger{Job: p.id, Count: jx.Lingering}
		for _, id := range jx.Unheard {
			e.Silent = append(e.Silent, js.overlay.Describe(id))
		}
		js.out.emit(e)
		jx.Lingering = 0
		jx.Unheard = nil
	}

	for _, d := range jx.Done {
		peer := js.overlay.Describe(d.Node)
		peer.Site = cmp.Or(peer.Site, d.Site) // the overlay forgets a guest that has left
		js.out.emit(TasksDone{p.id, peer, d.Bundle})
	}

	for _, n := range jx.Notices {
		peer := js.overlay.Describe(n.Node)
		peer.Site = cmp.Or(peer.Site, p.Sweep().Dispatcher().Site(n.Node))
		js.out.emit(SweepNotice{p.id, peer, n.Reason})
	}

	jx.Notices = nil
	for _, a := range jx.Requeues { // a verdict may take back a failure that was reported just now
		js.out.emit(TasksRequeued{p.id, js.overlay.Describe(a.Node), a.Ended, a.Reason})
	}

	js.reportLosses(p, jx.Losses)
	jx.Losses = nil

	end := jx.Ended
	jx.Adverts = nil
	jx.Updates = nil
	jx.Excluded = nil
	jx.Ended = nil
	jx.Dispersed = nil
	jx.Requeues = nil
	jx.Done = nil
	for _, ad := range adverts {
		js.advertise(now, p, ad)
	}

	js.hosting.absorb(now)
	if end != nil {
		js.out.emit(JobEnded{p.id, end.Outcome, end.Exit, end.Reason, p.Counts().Idle, end.TimedOut})
		if js.overlay.Board.Close(p.id, js.overlay.Config.ID) {
			js.overlay.Flood(js.overlay.Config.ID, js.signedEnd(p))
		}
		js.closeJob(now, p.id, js.overlay.Config.ID)
		js.next = now
	}
}

// scheduleRanks makes the primary of a gang tell its successors soon if attempts have begun or ended.
func (js *jobs) scheduleRanks(now mono.Instant, p *primary, updates []job.Update) {
	granted := slices.ContainsFunc(updates, func(u job.Update) bool { return u.Change == job.Granted })
	ended := slices.ContainsFunc(updates, func(u job.Update) bool { return u.Change >= job.HeldByHub })
	changed := granted || ended
	if p.Gang() == nil || !changed {
		return
	}

	if o := js.managerRole(p.id); o != nil {
		o.informAt = min(o.informAt, now.Add(o.Beat/10))
	} else if p.appointer != nil {
		p.appointer.changed(granted)
	}
}

// Cancel ends a job that this node manages, with the given outcome. If graceful is true, the workers get
// their grace period and their output files are collected. Otherwise the job ends immediately. Cancel does
// nothing for other jobs.
func (n *Node) Cancel(now mono.Instant, id wire.JobID, outcome job.Outcome, graceful bool) {
	if p := n.jobs.primary(id); p != nil {
		p.Cancel(now, outcome, graceful, n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// Hurry calls [job.Primary.Hurry], if this node manages the job.
func (n *Node) Hurry(now mono.Instant, id wire.JobID) {
	if p := n.jobs.primary(id); p != nil {
		p.Hurry(now, n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// AwaitsOnlyUnheard calls [job.Primary.AwaitsOnlyUnheard], if this node manages the job.
func (n *Node) AwaitsOnlyUnheard(id wire.JobID) bool {
	p := n.jobs.primary(id)
	return p != nil && p.AwaitsOnlyUnheard()
}

// Collected answers a [Collect]. An empty err means that all results are stored. Otherwise err describes
// the failure, and the worker or the tasks count as lost.
func (n *Node) Collected(now mono.Instant, node wire.NodeID, id wire.BundleID, err string) {
	if p := n.jobs.primary(id.Job); p != nil {
		p.Collected(now, node, id, clip(err), n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// NotStored answers a [Collect] after the launcher failed to store all results of a worker. The worker does not run
// again. The results stay at the site, unless isGone says that the missing part is not there either.
func (n *Node) NotStored(now mono.Instant, key wire.Key, why string, isGone bool) {
	if p := n.jobs.primary(key.Job); p != nil && p.Gang() != nil {
		p.Gang().NotStored(now, key, wire.ErrorReason(why), isGone, n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// Job returns the number of workers in each state for a job that this node manages.
func (n *Node) Job(id wire.JobID) (job.Counts, bool) {
	if p := n.jobs.primary(id); p != nil {
		return p.Counts(), true
	}
	return job.Counts{}, false
}

// tickJobs runs the timers of the jobs that this node manages.
func (js *jobs) tickJobs(now mono.Instant) {
	if now < js.next {
		return
	}

	next := js.tickManagerRoles(now)
	for _, p := range slices.Clone(js.primaries) {
		if p.searchAt != 0 && now >= p.searchAt {
			p.searchAt = 0
			p.Advertise(now, js.out.jobEffects())
		}
		if js.overlay.IsCutOff(now) {
			p.NoteCutOff(now)
		}
		p.appointer.announceDeliveries()
		p.Tick(now, js.out.jobEffects())
		js.absorbJob(now, p)
		js.appoint(now, p)
		if at := js.announceCancelled(now, p); at != 0 {
			next = min(next, at)
		}
	}

	js.primaries = slices.DeleteFunc(js.primaries, func(p *primary) bool { return p.Finished() })
	js.next = min(next, js.releaseIdlePilots(now))
	for _, p := range js.primaries {
		js.next = min(js.next, p.Next())
		if p.appointer != nil {
			js.next = min(js.next, p.appointer.next)
		}
		if p.searchAt != 0 {
			js.next = min(js.next, p.searchAt)
		}
	}
}

// closeJob ends the workers of a job that is over, and releases the slots offered to it.
func (js *jobs) closeJob(now mono.Instant, id wire.JobID, primary wire.NodeID) {
	js.endManagerRole(id)
	if ad := js.overlay.Board.Advert(id); ad != nil && ad.Mandate != nil {
		js.overlay.Board.Withdraw(id, ad.Primary)
	}

	js.slots.interests = slices.DeleteFunc(js.slots.interests, func(s *interest) bool { return s.job == id })
	if js.slots.own != nil {
		for _, c := range slices.Clone(js.slots.own.Claims()) {
			if c.Job == id && (c.Primary == primary || c.Mandate != nil) {
				js.slots.own.Drop(c)
				js.slots.retry(id)
			}
		}
	}

	js.hosting.hadJob = true
	if c := js.hosting.job(id); c != nil && c.Leadership.Launcher() == primary {
		js.hosting.giveUp(now, c, wire.ExitKilled)
		js.hosting.absorb(now)
	}
}
