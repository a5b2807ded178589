package session

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Supply tracks the pilots that are up and the sites that may provide more. It ends a job that can no
// longer get its pilots, so that the user does not wait forever. It is safe for concurrent use.
type Supply struct {
	idle     time.Duration // how long a pilot waits for more work; see [Pilots.Idle]
	walltime time.Duration // minimum wall time to request from queues; see [Pilots.Walltime]
	required time.Duration // the wall time that the user has chosen, or 0; see [Pilots.RequiredWalltime]
	giveUp   func(wire.JobID)
	over     atomic.Bool

	expectsGuests func(now, since time.Time) bool // see [Guests.expected]; nil means never

	mu         sync.Mutex
	sites      []source
	undetected int                       // the number of sites whose hosts are still being probed for a scheduler
	peers      map[wire.NodeID]wire.Peer // the pilots that are up
	demands    []*Demand                 // the needs of each job, including jobs that have ended, until [Demand.Forget]
	draining   bool                      // no more jobs will come
	changed    chan struct{}             // closed and replaced after each change
	seen       map[string]history        // the pilots that each site has had, by site name
	lifetimes  map[wire.NodeID]lifetime
	largestNew map[string]int // for each paid site, the workers of the largest job that was submitted since the last call of Unpaid
}

// A source is a site that provides pilots. The supply holds its lock while it calls Name, MayGrow,
// Paid, MaxWorkers, Asked, Failure, WalltimeLimit, Enlarges and GrowsOnlyForSweeps, so these must not wait or call the supply.
type source interface {
	Name() string
	PilotUp(p wire.Peer)
	PilotDown(p wire.Peer, reason wire.Reason)
	Paid() bool               // reports whether the site's pilots cost money
	MayGrow() bool            // more pilots may still come up
	MaxWorkers() int          // the limit on the number of workers at the site; 0 if none is known
	Failure() error           // returns why the site provided fewer pilots than requested, or nil
	NoteProgress(host string) // see [provision.Site.NoteProgress]
	Nudge()                   // makes the site check soon whether more pilots are needed

	Asked(sites.Needs) (pilots, workersEach int, limited bool) // see [provision.Site.Asked]
	WalltimeLimit(needed time.Duration) string                 // see [provision.Site.WalltimeLimit]
	Enlarges(sites.Needs) bool                                 // see [provision.Site.Enlarges]
	GrowsOnlyForSweeps() bool                                  // see [provision.Site.GrowsOnlyForSweeps]
}

// newSupply returns an empty supply. It calls giveUp on a new goroutine to end a job that lacks pilots.
func newSupply(pilots Pilots, giveUp func(wire.JobID)) *Supply {
	return &Supply{
		idle:       pilots.Idle,
		walltime:   pilots.Walltime,
		required:   pilots.RequiredWalltime,
		giveUp:     giveUp,
		peers:      make(map[wire.NodeID]wire.Peer),
		changed:    make(chan struct{}),
		seen:       make(map[string]history),
		lifetimes:  make(map[wire.NodeID]lifetime),
		largestNew: make(map[string]int),
	}
}

// Drain declares that no job will follow the current ones. As soon as these have ended, the sites
// stop starting and replacing pilots.
func (sup *Supply) Drain() {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	sup.draining = true
	sup.checkDrained()
}

// checkDrained ends all demand for pilots if Drain was called and the last job has ended. The caller must
// hold sup.mu.
func (sup *Supply) checkDrained() {
	if sup.draining && !slices.ContainsFunc(sup.demands, func(d *Demand) bool { return !d.over }) {
		sup.close()
	}
}

// close ends all demand for pilots.
func (sup *Supply) close() { sup.over.Store(true) }

// jobs returns the IDs of the jobs that are registered with [Supply.Demand].
func (sup *Supply) jobs() (ids []wire.JobID) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	for _, d := range sup.demands {
		ids = append(ids, d.id)
	}
	return ids
}

// Expect records that a site is about to be added. No job is ended for lack of pilots until the returned
// function is called. It implements [provision.Observer].
func (sup *Supply) Expect() (added func()) {
	sup.update(func() { sup.undetected++ })
	return func() { sup.update(func() { sup.undetected-- }) }
}

// add adds a site.
func (sup *Supply) add(r source) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	sup.sites = append(sup.sites, r)
}

// SiteAdded implements [provision.Observer].
func (sup *Supply) SiteAdded(site *provision.Site) { sup.add(site) }

// Workload implements [provision.Demand].
func (sup *Supply) Workload() provision.Workload {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	required := sup.required
	for _, d := range sup.demands {
		if !d.over {
			required = max(required, d.job.Walltime)
		}
	}

	load := provision.Workload{
		Jobs:         len(sup.demands),
		MinCores:     sup.minCores(),
		Walltime:     sup.longestWalltime(),
		SoftWalltime: sup.walltime > 0,
		Required:     required,
	}
	if !sup.renews() && len(sup.demands) == 1 && sup.demands[0].tasks > 0 {
		d := sup.demands[0]
		load.OnlySweep = !d.lacksOwnPilot()
		load.Unplaced = d.unplaced()
		load.Left = d.left
		load.Waiting = d.waiting()
	}
	return load
}

// allSites returns the sites.
func (sup *Supply) allSites() []source {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	return sup.sites[:len(sup.sites):len(sup.sites)]
}

// Over reports whether no job is left and none will follow. It takes no lock.
func (sup *Supply) Over() bool { return sup.over.Load() }

// full reports whether the jobs have all the workers that they want.
func (sup *Supply) full() bool {
	if sup.Over() {
		return true
	}

	sup.mu.Lock()
	defer sup.mu.Unlock()
	for _, d := range sup.demands {
		lacksWorkers := d.mayStartWorkers() && d.count(job.Running, job.Exited, job.Done) < d.job.Workers
		if lacksWorkers || d.lacksOwnPilot() {
			return false
		}
	}
	return len(sup.demands) > 0
}

// NextChange returns a channel that is closed when the pilots, the sites or the jobs next change.
func (sup *Supply) NextChange() <-chan struct{} {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	return sup.changed
}

// Short reports whether the running pilots have room for fewer workers than the jobs want. It omits jobs
// that may not run at the given site. It also returns a channel that is closed when the answer may have
// changed.
func (sup *Supply) Short(site string) (bool, <-chan struct{}) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	part := 0.0 // the fraction of all pilots' capacity that the jobs need
	for _, d := range sup.demands {
		if d.lacksOwnPilot() && d.needs.AllowsSite(site) {
			return true, sup.changed
		}
		if d.mayStartWorkers() && d.needs.AllowsSite(site) {
			part += float64(d.job.Workers) / float64(d.room())
		}
	}
	return part > 1, sup.changed
}

// Unpaid returns, for the jobs that may run at a cloud site, the room that the sites which cost nothing
// have, whether those sites may provide more, and how many workers the jobs need to start. It also
// returns the jobs that would fail on new instances. They do not count as jobs that may run there.
func (sup *Supply) Unpaid(site string) (b budget.Demand, unfit []wire.JobID) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	b.More = sup.undetected > 0
	b.Opened = sup.largestNew[site]
	delete(sup.largestNew, site)
	var (
		unpaidWork int  // workers of the jobs that have room at sites which cost nothing
		unlimited  int  // workers of the jobs that no default limit holds back
		stranded   bool // a job is restricted to sites without such room
		shared     bool // a job may also run at another cloud site
	)

	for _, d := range sup.demands {
		if d.over {
			continue
		}
		room, bySite := d.unpaidRoom()
		b.Min = max(b.Min, 1)
		b.More = b.More || d.allowsAny(func(r source) bool { return !r.Paid() && r.MayGrow() })
		if slices.Contains(d.unfit, site) {
			unfit = append(unfit, d.id)
		}
		if !d.mayUse(site) {
			b.Elsewhere = b.Elsewhere || room > 0
			continue
		}

		if !d.began {
			b.Min = max(b.Min, d.job.Min)
		}
		b.Others = max(b.Others, room)
		if missing, limited := d.unsupplied(bySite); limited {
			b.Asked = max(b.Asked, room+missing, b.Min)
		} else {
			unlimited += min(d.work(), d.job.Workers)
		}
		if room > 0 {
			unpaidWork += min(d.work(), d.job.Workers)
		}

		restricted := len(d.needs.Sites) > 0
		stranded = stranded || (restricted && room == 0)
		shared = shared || !restricted || d.allowsAny(func(r source) bool { return r.Paid() && r.Name() != site })
		b.Sole = !shared
	}

	b.AllPlaced = len(sup.demands) > 0 && !slices.ContainsFunc(sup.demands, (*Demand).mayNeedSlots)
	if b.Asked > 0 {
		b.Asked += unlimited
	}
	if stranded { // that job cannot use the room that the other jobs leave free
		b.Others = min(b.Others, unpaidWork)
	}
	return b, unfit
}

// NeedsHubs implements [provision.Demand].
func (sup *Supply) NeedsHubs(site string) bool {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	for _, d := range sup.demands {
		if !d.over && slices.Contains(d.hubsNeeded, site) {
			return true
		}
	}
	return false
}

// allowsAny reports whether the job may run at a site for which match returns true. The caller must hold
// the supply's mutex.
func (d *Demand) allowsAny(match func(source) bool) bool {
	return slices.ContainsFunc(d.u.sites, func(r source) bool { return d.mayUse(r.Name()) && match(r) })
}

// A siteRoom counts the pilots of a site that a job can use, and the workers that fit on them.
type siteRoom struct{ pilots, workers int }

// unpaidRoom returns the number of workers that fit on the pilots that cost nothing, without the slots that
// other users occupy. The caller must hold the supply's mutex.
func (d *Demand) unpaidRoom() (room int, bySite map[string]siteRoom) {
	if d.lacksOwnPilot() {
		return 0, nil
	}

	bySite = make(map[string]siteRoom)
	for id, p := range d.u.peers {
		r := named(d.u.sites, p.Site)
		unpaid := (r != nil && !r.Paid()) || wire.IsGuest(p.Site)
		if unpaid && d.excluded[id] == nil && p.Offer.Slots > p.Offer.Busy {
			free := d.fit(p) * int(p.Offer.Slots-p.Offer.Busy) / int(p.Offer.Slots)
			room += free
			before := bySite[p.Site]
			bySite[p.Site] = siteRoom{pilots: before.pilots + min(free, 1), workers: before.workers + free}
		}
	}
	return room, bySite
}

// unsupplied returns the number of workers that the job's clusters were asked for and have not supplied, given the
// room at each site. It also reports whether a default limit keeps the job from asking a working cluster for more. The
// caller must hold the supply's mutex.
func (d *Demand) unsupplied(supplied map[string]siteRoom) (workers int, limited bool) {
	for _, r := range d.u.sites {
		if !d.mayUse(r.Name()) {
			continue
		}
		pilots, each, atLimit := r.Asked(d.job)
		got := supplied[r.Name()]
		workers += max(0, min(pilots*each-got.workers, (pilots-got.pilots)*each))
		limited = limited || (atLimit && r.Failure() == nil)
	}
	return workers, limited
}

// RentLimit returns the number of workers that the job's clusters are asked for, and the paid sites whose instances
// replace only those workers. It returns no sites unless a cluster could be asked for more.
func (d *Demand) RentLimit() (workers int, paid []string) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()

	workers, limited := d.unsupplied(nil)
	for _, r := range d.u.sites {
		if limited && r.Paid() && d.mayUse(r.Name()) {
			paid = append(paid, r.Name())
		}
	}
	return workers, paid
}

// minCores returns the number of cores that the smallest worker needs, where 0 means one slot. The
// caller must hold sup.mu.
func (sup *Supply) minCores() int {
	least := -1
	for _, d := range sup.demands {
		if !d.over && (least < 0 || d.job.Cores < least) {
			least = d.job.Cores
		}
	}
	return max(0, least)
}

// longestWalltime returns the longest time for which a worker needs a pilot, or 0 if that is unknown. The
// caller must hold sup.mu.
func (sup *Supply) longestWalltime() (longest time.Duration) {
	if sup.walltime > 0 {
		return sup.pilotTime()
	}
	for _, d := range sup.demands {
		if d.over {
			continue
		}
		if d.job.Walltime == 0 {
			return 0
		}
		longest = max(longest, d.job.Walltime)
	}
	return longest
}

// gaveUp reports whether a job was ended for lack of pilots.
func (sup *Supply) gaveUp() bool {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	return slices.ContainsFunc(sup.demands, func(d *Demand) bool { return d.failed != nil })
}

// nudge makes the sites check whether more pilots are wanted.
func (sup *Supply) nudge() {
	for _, r := range sup.allSites() {
		r.Nudge()
	}
}

// peerUp records a node that has joined. It ignores nodes that are not pilots.
func (sup *Supply) peerUp(p wire.Peer) {
	if p.Role != wire.RolePilot {
		return
	}

	// Count the pilot before its site stops expecting it. Otherwise a job could be ended for lack of
	// pilots between the two steps.
	sup.mu.Lock()
	sup.peers[p.ID] = p
	sup.remember(p, false)
	sup.mu.Unlock()

	if r := sup.site(p.Site); r != nil {
		r.PilotUp(p)
	}
	sup.Changed()
}

// peerDown records that a node is gone. It ignores nodes that are not pilots.
func (sup *Supply) peerDown(p wire.Peer, reason wire.Reason) {
	if p.Role != wire.RolePilot {
		return
	}

	sup.mu.Lock()
	delete(sup.lifetimes, p.ID) // forget the pilot's end time first, or the site would request an extra replacement
	sup.mu.Unlock()
	if r := sup.site(p.Site); r != nil {
		r.PilotDown(p, reason)
	}

	sup.update(func() {
		delete(sup.peers, p.ID)
		sup.remember(p, reason.Code == wire.ReasonNoWork)
	})
}

func (sup *Supply) site(name string) source { return named(sup.allSites(), name) }

func named(sites []source, name string) source {
	for _, r := range sites {
		if r.Name() == name {
			return r
		}
	}
	return nil
}

// Changed implements [provision.Observer].
func (sup *Supply) Changed() { sup.update(func() {}) }

// update runs f under the lock, and then ends the jobs that can no longer get their pilots.
func (sup *Supply) update(f func()) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	f()
	close(sup.changed)
	sup.changed = make(chan struct{})

	waiting := func(d *Demand) bool { return d.opened && !d.over && d.failed == nil }
	if sup.undetected > 0 || !slices.ContainsFunc(sup.demands, waiting) {
		return
	}

	growing := slices.DeleteFunc(slices.Clone(sup.sites), func(r source) bool { return !r.MayGrow() })
	for _, d := range sup.demands {
		d.awaitsGuests = false
		if waiting(d) && !slices.ContainsFunc(growing, d.mayGainFrom) {
			d.failIfNoRoom()
		}
	}
}

// Peer returns the description of a pilot that is up, or the zero value if there is no such pilot.
func (sup *Supply) Peer(id wire.NodeID) wire.Peer {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	return sup.peers[id]
}

// Pilots returns the pilots that are up.
func (sup *Supply) Pilots() []wire.Peer {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	return slices.SortedFunc(maps.Values(sup.peers), func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
}

// AwaitPilot waits until a pilot of the named site is up, and returns it. It reports false if the site cannot
// provide one, or if ctx ends.
func (sup *Supply) AwaitPilot(ctx context.Context, site string) (pilot wire.Peer, ok bool) {
	for {
		changed := sup.NextChange()
		for _, p := range sup.Pilots() {
			if p.Site == site {
				return p, true
			}
		}

		s := sup.site(site)
		siteExhausted := s != nil && !s.MayGrow()
		if siteExhausted || sup.Exhausted() != nil {
			return pilot, false
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return pilot, false
		}
	}
}

// Exhausted returns an error with the sites' failures if no pilot is up and no site can provide one.
// Otherwise it returns nil.
func (sup *Supply) Exhausted() error {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.undetected > 0 || len(sup.peers) > 0 || slices.ContainsFunc(sup.sites, source.MayGrow) {
		return nil
	}
	errs := []error{errors.New("no pilot could be started at any site")}
	for _, r := range sup.sites {
		errs = append(errs, r.Failure())
	}
	return errors.Join(errs...)
}
