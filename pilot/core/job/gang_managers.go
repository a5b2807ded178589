package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Sizes of a job's files that decide when hubs cache them.
const (
	tinyJob  = 1 << 20   // files up to this size are cached at once
	smallJob = 16 << 20  // files up to this size are cached as soon as that delays no worker
	spareJob = 256 << 20 // larger files are not sent to a site only because it may get a replacement worker
)

// Coverage describes what a site can do for a gang while the launcher is away.
type Coverage uint8

// The kinds of coverage.
const (
	Unused   Coverage = iota // the job runs at other sites, which this one does not reach
	Isolated                 // the site's workers continue, but the job needs sites that this one does not reach
	Covered                  // the site and those that it reaches can start, repair and finish the job
)

// A SiteAppointment is the appointment for the managers of one site.
type SiteAppointment struct {
	wire.Appointment
	Coverage Coverage
}

// Appointments returns an appointment for each site of each group. The sites of a group reach each other without
// the launcher. The job was submitted age ago. The caller sets the order of succession, and signs the mandates.
func (g *Gang) Appointments(groups [][]ManagedSite, age time.Duration) [][]SiteAppointment {
	p := g.p
	t := g.p.takeover
	for _, site := range slices.Concat(groups...) {
		if !t.mandated[site.Name] && !site.Queue {
			t.usedAt[site.Name] = age // its pilots have just started, and may be about to get workers
		}
	}

	use := g.useOfSites(age)
	t.chooseHome(groups, use)

	all := make([][]SiteAppointment, len(groups))
	for k, group := range groups {
		var limits []wire.SiteLimit
		workers := 0
		idle := false
		for _, site := range group {
			limits = append(limits, site.limit(p.spec.Want))
			workers += use[site.Name].workers
			idle = idle || site.Idle
		}

		isHome := slices.Contains(t.home, group[0].Name)
		coverage := Isolated
		switch {
		case p.ranks.live == 0 && isHome, p.ranks.live > 0 && workers == p.ranks.live:
			coverage = Covered
		case p.ranks.live > 0 && workers == 0:
			coverage = Unused
		}

		for _, site := range group {
			a := newAppointment(p.spec, p.view.Self, site, p.spec.Want, limits)
			a.Retries = uint32(p.spec.Retries)
			a.Gang = &wire.GangTerms{Min: uint32(p.spec.Min), OnFailure: string(p.spec.OnFailure), Wait: p.spec.GangWait, MayStart: isHome}
			mayGrant := coverage == Covered || 2*workers > p.ranks.live
			if mayGrant && (idle || site.MayGetWorkers()) {
				a.Queue = use[site.Name].cachesNow(p.spec, site.Terms, p.ranks.live > 0, age)
				a.Later = !a.Queue
			}
			all[k] = append(all[k], SiteAppointment{a, coverage})
			t.mandated[site.Name] = true
		}
	}
	return all
}

// siteUse counts the slots that a gang has at one site.
type siteUse struct {
	held    int // workers for which slots are reserved
	workers int // live attempts
	running int // attempts whose pilots have the job's files

	usedAt time.Duration // the job's age when the site last had workers, or its hosts joined; 0 if neither
}

func (g *Gang) useOfSites(age time.Duration) map[string]siteUse {
	use := make(map[string]siteUse)
	usedAt := g.p.takeover.usedAt
	for _, m := range g.p.Pilots.sorted {
		u := use[m.site]
		u.held += m.claimed()
		u.workers += len(m.live)
		if g.p.Pilots.RunsOn(m.id) {
			u.running++
		}
		if u.workers > 0 {
			usedAt[m.site] = age
		}
		use[m.site] = u
	}

	for site, at := range usedAt {
		u := use[site]
		u.usedAt = at
		use[site] = u
	}
	return use
}

// cachesNow reports whether the hub of a site should fetch the job's files now. Large files are not worth copying
// for a short job. Files should also cross the link to a site only once, so the hub waits for pilots that are fetching
// them or are about to, and then copies them from there.
func (use siteUse) cachesNow(spec *Spec, site Terms, started bool, age time.Duration) bool {
	program := &spec.Program
	patience := 2 * spec.Beat
	small := program.Size <= smallJob
	hasPackages := len(program.Packages) > 0
	neverUsedQueue := site.Queue && use.usedAt == 0

	switch {
	case program.Size <= tinyJob && !hasPackages:
		return true
	case use.running > 0:
		return small || age >= patience
	case use.workers > 0:
		return false
	case neverUsedQueue && small && !hasPackages:
		return true
	case age < use.usedAt+patience:
		return false
	}
	return !started || program.Size <= spareJob
}

// chooseHome chooses the one group of sites that may start the job: of those that are large enough, the one with the
// most workers and reserved slots. The choice does not move away from sites that could not be told.
func (t *takeover) chooseHome(groups [][]ManagedSite, use map[string]siteUse) {
	spec := t.p.spec
	var best []string
	bestScore := -1
	for _, group := range groups {
		var names []string
		room := 0
		score := 0
		wasHome := false
		reached := true
		for _, site := range group {
			names = append(names, site.Name)
			used := use[site.Name].held + use[site.Name].workers
			room += int(site.limit(max(used, spec.Want-site.Shortfall)).Workers)
			score += 2 * used
			wasHome = wasHome || slices.Contains(t.home, site.Name)
			reached = reached && site.Reached
		}

		if wasHome && !reached {
			return
		}
		if wasHome {
			score++
		}
		if room >= min(spec.Min, t.p.ranks.unfinished) && score > bestScore {
			best = names
			bestScore = score
		}
	}
	t.home = best
}

// AllowStart sets whether this manager may start a job that had no workers when it took over.
func (g *Gang) AllowStart(allow bool) { g.p.takeover.mayStart = allow }

// SetIsolated sets whether this manager is a pilot that reaches no other node. Such a manager renews the leases of its
// own workers, but does not act, because another primary may have replaced them.
func (g *Gang) SetIsolated(isolated bool) { g.p.takeover.isolated = isolated }

// Ranks returns the state of the gang for the managers with mandate m.
func (g *Gang) Ranks(m *wire.Mandate) *wire.Ranks {
	p := g.p
	table := &wire.Ranks{Job: p.spec.ID, Generation: p.takeover.generation}
	index := make(map[wire.NodeID]uint16)

	for i := range p.ranks.all {
		r := &p.ranks.all[i]
		h := &g.history[i]
		row := wire.Rank{Attempt: uint16(min(r.attempt, wire.MaxAttempt)), Retries: uint16(h.retries)}
		resumes := h.resumes || !r.saved.from.Root.IsZero()
		switch {
		case r.state == rankDone:
			row.State = wire.RankDone
		case r.state > rankDone:
			row.State = wire.RankEnded
		case r.state == rankOpen && resumes:
			row.State = wire.RankSaved
		case r.state == rankOpen:
			row.State = wire.RankOpen
		case resumes:
			row.State = wire.RankResumed
		default:
			row.State = wire.RankLive
		}

		if r.state.between(rankGranted, rankExited) {
			if _, listed := index[r.node]; !listed {
				index[r.node] = uint16(len(table.Nodes))
				site := slices.IndexFunc(m.Sites, func(s wire.SiteLimit) bool { return s.Site == r.site })
				table.Nodes = append(table.Nodes, wire.RankNode{ID: r.node, Site: uint8(site + 1)})
			}
			row.Node = index[r.node]
		}
		table.Ranks = append(table.Ranks, row)
	}
	return table
}

// SiteOf returns the name of a node's site, or the empty string if the mandate does not list that site.
func SiteOf(n wire.RankNode, m *wire.Mandate) string {
	if n.Site == 0 || int(n.Site) > len(m.Sites) {
		return ""
	}
	return m.Sites[n.Site-1].Site
}

// Inherit gives a new manager the state that the previous primary has sent. The table must have a row for each rank.
func (g *Gang) Inherit(now mono.Instant, table *wire.Ranks) {
	p := g.p
	t := g.p.takeover
	t.generation = table.Generation
	p.network = networkChoice{kind: table.Generation.Network, onlySite: table.Generation.OnlySite}

	for i, row := range table.Ranks {
		a := wire.Attempt{Rank: uint32(i), Attempt: uint32(row.Attempt)}
		g.history[i].retries = int(row.Retries)
		g.history[i].resumes = row.State == wire.RankResumed || row.State == wire.RankSaved

		switch row.State {
		case wire.RankLive, wire.RankResumed:
			node := table.Nodes[row.Node]
			t.inheritLive(now, a, node.ID, SiteOf(node, &p.spec.appointment.Mandate))
		case wire.RankDone:
			t.inheritFinal(a, rankDone, wire.Exit{Reason: wire.ExitProgram})
		case wire.RankEnded:
			t.inheritFinal(a, rankStopped, wire.Exit{Reason: wire.ExitLost})
		default:
			p.ranks.all[i].attempt = a.Attempt
		}
	}
	t.endInheritance()
}

// Earlier is the state of a gang as a launcher recorded it before it died.
type Earlier struct {
	Sites   []string        // the sites whose managers may have continued the job
	Workers []EarlierWorker // one entry for each rank that has had an attempt
}

// An EarlierWorker is the newest attempt of a rank that a dead launcher has recorded.
type EarlierWorker struct {
	wire.Attempt
	Change  Change      // the last change that was recorded; Done if the final results were collected
	Node    wire.NodeID // the pilot; zero if only a hub has reported the attempt
	Site    string
	Exit    wire.Exit   // set if Change is Done
	Missing wire.Reason // why some of the collected results are missing
	Retries int         // attempts in which the program has failed
}

// restore gives a new launcher the state that its predecessor has recorded.
func (t *takeover) restore(now mono.Instant, earlier *Earlier) {
	p := t.p
	for _, site := range earlier.Sites {
		t.mandated[site] = true
	}

	for _, w := range earlier.Workers {
		r := p.ranks.get(w.Rank)
		if r == nil || r.state != rankOpen {
			continue
		}
		h := &t.gang.history[w.Rank]
		h.retries = w.Retries
		h.missing = w.Missing

		switch {
		case w.Change == Done && w.Exit.Reason == wire.ExitLimit:
			h.limit = wire.Reason{Code: wire.ReasonWorkerOverTime, Number: int64(w.Rank), Time: p.spec.Program.Walltime}
			t.inheritFinal(w.Attempt, rankStopped, w.Exit)
		case w.Change == Done:
			t.inheritFinal(w.Attempt, rankDone, w.Exit)
		case w.Change == Lost && p.spec.OnFailure == Ignore:
			t.inheritFinal(w.Attempt, rankIgnored, wire.Exit{Reason: wire.ExitLost})
		case w.Change.Final():
			r.attempt = w.Attempt.Attempt
		default:
			t.inheritLive(now, w.Attempt, w.Node, w.Site)
		}
	}

	// No worker of a program that runs once starts alone. The roll call finds the open ranks, or loses them.
	if t.gang.once != nil && p.ranks.has(rankGranted, rankDone) {
		for i, r := range p.ranks.all {
			if r.state == rankOpen {
				t.inheritLive(now, wire.Attempt{Rank: uint32(i), Attempt: r.attempt}, wire.NodeID{}, "")
			}
		}
	}
	t.endInheritance()
}

func (t *takeover) inheritLive(now mono.Instant, a wire.Attempt, node wire.NodeID, site string) {
	p := t.p
	p.ranks.live++
	p.ranks.all[a.Rank] = rank{attempt: a.Attempt, state: rankGranted, confirmed: true, claim: unknownClaim}
	if a.Attempt == 0 {
		return
	}

	if node.IsZero() { // see [rank.awaitsHolder]
		r := &p.ranks.all[a.Rank]
		r.site = site
		r.inherited = site != ""
		return
	}
	if m := p.Pilots.add(now, node); m != nil {
		m.site = site
		t.place(a, m)
	}
}

func (t *takeover) inheritFinal(a wire.Attempt, state rankState, exit wire.Exit) {
	t.p.ranks.all[a.Rank] = rank{attempt: a.Attempt, result: &wire.Result{Exit: exit}}
	t.p.ranks.finish(a.Rank, state)
}

func (t *takeover) endInheritance() {
	ranks := t.p.ranks
	ranks.open = slices.DeleteFunc(ranks.open, func(i uint32) bool { return ranks.all[i].state != rankOpen })
	t.p.Gathering.started = len(ranks.open) < len(ranks.all)
}
