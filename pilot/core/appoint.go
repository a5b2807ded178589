package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// An appointer chooses the managers of one job, and keeps them up to date. It runs on the launcher.
type appointer struct {
	overlay   *member.Node
	job       wire.JobID
	primary   *job.Primary
	terms     func(site string) job.Terms
	isDropped func(site string) bool // see [DropSite]
	hubsOnly  bool                   // only hubs may be managers, because the tasks have their own input files, which only hubs cache

	sites    []job.ManagedSite
	managers map[string][]wire.NodeID // the managers of each site, in the order in which they take over
	hubs     map[string]wire.NodeID   // the first manager, normally the hub, of each site that has a mandate; zero if an earlier launcher gave it
	hubDied  map[string]bool          // the sites whose first manager has died, and has not been replaced
	hubDueBy map[string]mono.Instant  // by site, the deadline for the successor of a dead hub
	orphaned map[string]bool          // the sites whose pilots have not all been heard or given up since their hub's death
	lostAt   map[string]mono.Instant  // when each site with [job.Terms].Searches has last lost a pilot
	contacts map[string]contact       // by site
	coverage map[string]SiteCovered   // as last reported for each site

	earlier []string // the sites of a sweep's previous launcher that may still have [job.Terms].Reconnecting

	delivered []uint32 // the delivered tasks or ranks that have not been announced to the managers

	revision  uint32                 // see [wire.Appointment]
	confirmed map[wire.NodeID]uint32 // the revision that each manager has
	stranded  int                    // see [appointer.reviseAfterReturns]

	submitted  mono.Instant
	last, next mono.Instant // when appointments were last sent, and when they are due
}

// newAppointer returns the appointer for a job, or nil if the job does not continue without its launcher. The
// caller must set its primary.
func newAppointer(now mono.Instant, overlay *member.Node, spec *job.Spec) *appointer {
	if spec.Managers == nil {
		return nil
	}
	a := &appointer{
		overlay:   overlay,
		job:       spec.ID,
		terms:     spec.Managers,
		hubsOnly:  spec.Sweep != nil && spec.Sweep.Inputs,
		managers:  make(map[string][]wire.NodeID),
		hubs:      make(map[string]wire.NodeID),
		hubDied:   make(map[string]bool),
		hubDueBy:  make(map[string]mono.Instant),
		orphaned:  make(map[string]bool),
		lostAt:    make(map[string]mono.Instant),
		contacts:  make(map[string]contact),
		coverage:  make(map[string]SiteCovered),
		confirmed: make(map[wire.NodeID]uint32),
		submitted: now,
	}
	if spec.Sweep != nil {
		a.earlier = slices.Clone(spec.Sweep.Earlier)
	}
	for _, site := range a.earlier {
		a.contacts[site] = neverHeard(now)
	}
	if spec.Earlier == nil {
		return a
	}

	for _, site := range spec.Earlier.Sites {
		a.hubs[site] = wire.NodeID{}
		a.contacts[site] = neverHeard(now)
	}
	for _, p := range overlay.Peers() {
		if overlay.Link(p.ID) != nil {
			a.reached(p)
		}
	}
	return a
}

// postpone delays the next appointments for a moment. The job may end soon, or reports may be in transit.
func (a *appointer) postpone(now mono.Instant) {
	a.next = now.Add(a.primary.Beat() / 10)
	a.last = now
}

// reached records a new link to p. It reports whether p's site had a mandate, and so may have continued the job.
func (a *appointer) reached(p wire.Peer) bool {
	hub, mandated := a.hubs[p.Site]
	switch {
	case p.Role == wire.RoleHub && a.hubDied[p.Site]:
		delete(a.hubDied, p.Site)
		return true
	case !mandated:
		return false
	case p.Role == wire.RoleHub || p.ID == hub:
		a.hubs[p.Site] = p.ID
		return true
	case hub.IsZero():
		delete(a.hubs, p.Site)
		return true
	}
	return false
}

// down forgets the hubs that are known to be dead. A hub that is only unreachable may be managing the job. A
// pilot in the place of a hub is forgotten too once it is given up, because the launcher then ends it.
func (a *appointer) down(now mono.Instant, e PeersDown) {
	for _, p := range e.Peers {
		if p.Role == wire.RolePilot && a.terms(p.Site).Searches {
			a.lostAt[p.Site] = now
		}

		// The start of a hub can be delayed for long, by a sleep or an outage. See TestLongSleepDuringReplacementOfHub.
		_, hasLostHub := a.hubDueBy[p.Site]
		if p.Role == wire.RolePilot && hasLostHub {
			a.hubDueBy[p.Site] = now.Add(nextHubWait)
		}

		if a.hubs[p.Site] == p.ID && (p.Role == wire.RolePilot || !job.IsTimeout(e.Reason)) {
			delete(a.hubs, p.Site)
			a.hubDied[p.Site] = true
			a.contacts[p.Site] = contact{heardAt: a.contacts[p.Site].heardAt, diedAt: now}
			if p.Role == wire.RoleHub {
				a.hubDueBy[p.Site] = now.Add(nextHubWait)
				a.orphaned[p.Site] = a.terms(p.Site).Searches
			}
			if e.Reason.Code == wire.ReasonInstanceEnded {
				a.suspectLosses(now, p.Site, wire.Reason{Code: wire.ReasonHubInstanceEnded, Name: p.Name})
			}
		}
	}
}

// nextHubWait is how long the launcher waits for the successor of a dead hub, or for the search of a host, before it
// repeats the site's work.
const nextHubWait = time.Minute

// searchStart is the time after the loss of a pilot within which the search of its host begins.
const searchStart = time.Second

// awaitsHub implements [job.View].AwaitsHub.
func (a *appointer) awaitsHub(now mono.Instant, site string) bool {
	if a == nil {
		return false
	}
	awaitsSuccessor := a.hubDied[site] && now < a.hubDueBy[site]
	return awaitsSuccessor || a.awaitsSearch(now, site)
}

// awaitsOrphans reports whether a pilot of a dead hub has yet to join the next one, or to be given up. It may have managed
// the sweep and ended, with the results of any of the site's tasks on its host. See TestPilotWithRecordsEndsWithoutHub.
func (a *appointer) awaitsOrphans(site string) bool {
	if !a.orphaned[site] {
		return false
	}
	isSilent := func(p wire.Peer) bool { return p.Site == site && p.Role == wire.RolePilot && a.overlay.IsSilent(p.ID) }
	a.orphaned[site] = slices.ContainsFunc(a.overlay.Peers(), isSilent)
	return a.orphaned[site]
}

// awaitsSearch reports whether the launcher looks for the results of a pilot that it has lost, or that has ended before
// it took the job over. Without this wait, finished work would run again. See TestWorkOutlivesPilotWithoutHub.
func (a *appointer) awaitsSearch(now mono.Instant, site string) bool {
	lostAt, hasLost := a.lostAt[site]
	if hasLost && now < lostAt.Add(searchStart) {
		return true
	}
	return now < max(lostAt, a.submitted).Add(nextHubWait) && a.terms(site).Searching
}

// isSilent implements [job.View].Silent.
func (a *appointer) isSilent(site string) bool {
	if a == nil {
		return false
	}
	hub, mandated := a.hubs[site]
	if hub.IsZero() && a.terms(site).Deserted { // nobody is left to answer; see TestAttachReplacesDeadPilotWithoutHub
		return false
	}
	return mandated && !a.overlay.Answers(hub)
}

// choose updates the nodes that would manage the job at each site: the site's hub first, then pilots
// that work for the job. A pilot remains a manager for as long as it lives, so that no former manager is
// left with an outdated appointment.
func (a *appointer) choose(now mono.Instant, allotted map[string]int) {
	peers := a.overlay.Peers()
	works := a.primary.Pilots.RunsOn
	hubs := make(map[string][]wire.NodeID)
	pilots := make(map[string][]wire.NodeID)
	for _, p := range peers {
		switch {
		case p.Role == wire.RoleHub && a.overlay.Link(p.ID) != nil: // it goes before a hub that it has replaced
			hubs[p.Site] = slices.Insert(hubs[p.Site], 0, p.ID)
		case p.Role == wire.RoleHub:
			hubs[p.Site] = append(hubs[p.Site], p.ID)
		case p.Role == wire.RolePilot && !a.hubsOnly:
			pilots[p.Site] = append(pilots[p.Site], p.ID)
		}
	}

	isGang := a.primary.Gang() != nil // any site may get a gang's replacement workers
	for _, p := range peers {
		if _, known := a.managers[p.Site]; known || wire.IsGuest(p.Site) {
			continue
		}
		t := a.terms(p.Site)
		if t.Lease <= 0 {
			continue
		}
		needsManagers := isGang || t.MayGetWorkers() || works(p.ID)
		if a.isDropped(p.Site) { // the mandate from an earlier launcher must be replaced
			needsManagers = !isGang
		}
		if needsManagers {
			a.sites = append(a.sites, job.ManagedSite{Name: p.Site})
			a.managers[p.Site] = nil
		}
	}

	for i := range a.sites {
		s := &a.sites[i]
		list := append(hubs[s.Name], choosePilots(a.managers[s.Name], pilots[s.Name], a.primary)...)
		list = list[:min(len(list), wire.MaxManagers)]
		a.managers[s.Name] = list

		s.Terms = a.terms(s.Name)
		s.Reached = slices.ContainsFunc(list, func(id wire.NodeID) bool { return a.overlay.Link(id) != nil })
		s.Idle = slices.ContainsFunc(pilots[s.Name], func(id wire.NodeID) bool { return !a.primary.Pilots.Granted(id) })
		s.Dropped = a.isDropped(s.Name)
		s.MaxWorkers = allotted[s.Name]
		s.Until = a.overlay.Date(now.Add(s.Lease))
		if s.Reached {
			a.hubs[s.Name] = list[0]
		}
	}
}

// choosePilots returns the pilots that stand by for the job p: those that were chosen before, and then others that
// have workers.
//
// A sweep gets only one. Pilots without a hub may not reach each other, so two would both run the waiting tasks.
// See TestSweepHasOneStandbyPilot.
func choosePilots(before, pilots []wire.NodeID, p *job.Primary) (list []wire.NodeID) {
	most := wire.MaxManagers
	if p.Sweep() != nil {
		most = 1
	}

	for _, id := range before {
		if slices.Contains(pilots, id) {
			list = append(list, id)
		}
	}
	for _, id := range pilots {
		if len(list) < most && !slices.Contains(list, id) && p.Pilots.RunsOn(id) {
			list = append(list, id)
		}
	}
	return list
}

// due reports whether appointments should be sent now.
func (a *appointer) due(now mono.Instant) bool {
	if now >= a.next {
		return true
	}
	s := a.primary.Sweep()
	return s != nil && s.PartitionsStale() && now >= a.last.Add(a.primary.Beat()/10)
}

// hurryAfterOverlap schedules new appointments for a sweep in which two sites have the same task. They are sent as soon
// as the number of tasks allows. See TestShareShrinksAtOnce and TestShareShrinksAfterCancel.
func (js *jobs) hurryAfterOverlap(p *primary) {
	a := p.appointer
	s := p.Sweep()
	if a == nil || s == nil {
		return
	}
	if s.Dispatcher().Shares.TakeOverlap() {
		a.next = min(a.next, a.last.Add(time.Duration(s.Tasks())*pausePerRank))
		js.next = min(js.next, a.next)
	}
}

// changed schedules new appointments for a gang whose ranks have changed. The managers learn of grants as soon as
// the size of the gang allows, because they would otherwise grant the same ranks.
func (a *appointer) changed(granted bool) {
	pause := a.primary.Beat() / 10
	if granted && len(a.sites) > 0 {
		pause = min(pause, time.Duration(a.primary.Size())*pausePerRank)
	}
	a.next = min(a.next, a.last.Add(pause))
}

// reappointGangs schedules new appointments after a change of the sites or of the links between them. The launcher may
// go offline before the regular ones are due.
func (js *jobs) reappointGangs() {
	for _, p := range js.primaries {
		if p.appointer != nil && p.Gang() != nil {
			p.appointer.changed(false)
			js.next = min(js.next, p.appointer.next)
		}
	}
}

// pausePerRank limits the time that a launcher spends on sending the ranks of a large gang, or the shares of a
// large sweep.
const pausePerRank = 100 * time.Microsecond

// appoint sends the standby managers of a job their appointments, if that is due.
func (js *jobs) appoint(now mono.Instant, p *primary) {
	a := p.appointer
	if a == nil {
		return
	}
	a.watchSites()
	a.withholdFromSilent(now)
	a.reviseAfterReturns(now)
	if !a.due(now) {
		return
	}
	if p.Ended() != nil || p.InRollCall() || js.overlay.IsCutOff(now) {
		a.postpone(now)
		return
	}

	a.next = now.Add(p.Beat() / 2)
	a.last = now
	a.choose(now, js.allotted)
	var changes []SiteCovered
	if p.Sweep() != nil {
		changes = a.appointForSweep()
	} else {
		changes = a.appointForGang(now)
	}
	for _, e := range changes {
		e.Job = p.id
		js.out.emit(e)
	}
}

// send signs an appointment, and sends it to the managers. The function place returns the place of manager i.
func (a *appointer) send(appointment wire.Appointment, managers []wire.NodeID, place func(i int) int) {
	m := &appointment.Mandate
	a.overlay.Sign(m, &m.Author)
	for i, id := range managers {
		one := appointment
		one.Place = uint8(place(i))
		a.overlay.Send(id, &one)
	}
}

// appointForSweep gives the managers of each site their share of the tasks. It returns the changes of the
// sites' coverage.
func (a *appointer) appointForSweep() (changes []SiteCovered) {
	a.watchSites() // some may be new
	partners := a.partners()
	for i, appointment := range a.primary.Sweep().Appointments(a.sites, a.overlay.Config.Near) {
		site := a.sites[i].Name
		appointment.Partners = partners[site]
		appointment.Revision = a.revision
		a.send(appointment, a.managers[site], func(i int) int { return i + 1 })

		old := a.coverage[site]
		e := SiteCovered{Site: site, Coverage: job.Covered, Lends: old.Lends || len(partners[site]) > 0}
		e.Pinned = a.hubsOnly
		e.Unshared = a.primary.Sweep().Dispatcher().Shares.Unshared(i)
		hasChanged := e.Lends != old.Lends || e.Pinned != old.Pinned || e.Unshared != old.Unshared
		if hasChanged {
			a.coverage[site] = e
			changes = append(changes, e)
		}
	}
	return changes
}

// appointForGang gives the managers of each group of sites the whole job. The first managers of the group's sites
// succeed each other, and then come the other managers. It returns the changes of the sites' coverage.
func (a *appointer) appointForGang(now mono.Instant) (changes []SiteCovered) {
	gang := a.primary.Gang()
	groups := a.groups()
	age := now.Sub(a.submitted)

	for k, appointments := range gang.Appointments(groups, age) {
		var leaders []wire.NodeID
		for _, site := range groups[k] {
			leaders = append(leaders, a.managers[site.Name][0])
		}
		ranks := gang.Ranks(&appointments[0].Mandate)

		for n, appointment := range appointments {
			site := groups[k][n].Name
			appointment.Gang.Leaders = leaders
			a.send(appointment.Appointment, a.managers[site], func(i int) int {
				if i == 0 {
					return n + 1
				}
				return len(leaders) + i
			})
			for _, id := range a.managers[site] {
				a.overlay.Send(id, ranks)
			}

			// Hubs need a few seconds to find each other, so a new job reports only the good news.
			settled := appointment.Coverage == job.Covered || age >= a.primary.Beat()
			e := SiteCovered{Site: site, Coverage: appointment.Coverage, Caches: appointment.Queue || appointment.Later}
			if a.coverage[site] != e && settled {
				a.coverage[site] = e
				changes = append(changes, e)
			}
		}
	}
	return changes
}

// groups divides the sites that have managers into groups that reach each other without the launcher. In each group,
// the sites with hubs come first.
func (a *appointer) groups() (groups [][]job.ManagedSite) {
	connected := a.overlay.Groups()
	index := make(map[int]int) // from connected to groups
	for _, site := range a.sites {
		if len(a.managers[site.Name]) == 0 || site.Lease == 0 {
			continue
		}
		c := slices.IndexFunc(connected, func(names []string) bool { return slices.Contains(names, site.Name) })
		k, known := index[c]
		if !known || c < 0 || len(groups[k]) == wire.MaxMandateSites {
			k = len(groups)
			index[c] = len(groups)
			groups = append(groups, nil)
		}
		groups[k] = append(groups[k], site)
	}

	role := func(s job.ManagedSite) wire.Role { return a.overlay.Describe(a.managers[s.Name][0]).Role }
	for _, group := range groups {
		slices.SortStableFunc(group, func(x, y job.ManagedSite) int { return cmp.Compare(role(y), role(x)) })
	}
	return groups
}

// appointed reports whether a node was chosen to manage the job while the launcher is away.
func (a *appointer) appointed(p wire.Peer) bool {
	return a != nil && slices.Contains(a.managers[p.Site], p.ID)
}
