package session

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Supply knows what pilots there are and what may still come, and ends a job
// that cannot get what it needs any more: a user waits for a queue, but never
// for nothing.
type Supply struct {
	over   func() bool
	giveUp func(wire.JobID)

	mu      sync.Mutex
	sites   []Source
	looks   int                       // sites whose kind is not known yet
	peers   map[wire.NodeID]wire.Peer // pilots that are up
	demands []*Demand                 // of the session's jobs, those that ended included
	changed chan struct{}             // closed and replaced whenever something changed

	// These are zero unless the session stays.
	walltime time.Duration
	seen     map[string]history // by site
	lives    map[wire.NodeID]life
}

// A Source is a site that gives pilots. The supply holds its lock while it calls Name, MayGrow,
// Paid, Most and Failure, so these must not wait or call the supply.
type Source interface {
	Name() string
	PilotUp(p wire.Peer)
	PilotDown(p wire.Peer, reason wire.Reason)
	Paid() bool     // its pilots cost money
	MayGrow() bool  // more pilots may still come up
	Most() int      // workers that its pilots may have; 0 when no bound is known
	Failure() error // why it gave less than it should
	Nudge()         // has it look soon whether more pilots are wanted
}

// NewSupply returns the supply of a session. Over reports whether the session wants nothing
// more of its sites. GiveUp ends a job for want of pilots, on a goroutine of its own.
func NewSupply(over func() bool, giveUp func(wire.JobID)) *Supply {
	return &Supply{over: over, giveUp: giveUp, peers: make(map[wire.NodeID]wire.Peer), changed: make(chan struct{})}
}

// Expect says that a site is still to be added. No job is given up before added is called.
func (u *Supply) Expect() (added func()) {
	u.update(func() { u.looks++ })
	return func() { u.update(func() { u.looks-- }) }
}

// Add adds a site.
func (u *Supply) Add(r Source) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sites = append(u.sites, r)
}

// SiteAdded implements [provision.Observer].
func (u *Supply) SiteAdded(site *provision.Site) { u.Add(site) }

// Workload implements [provision.Demand].
func (u *Supply) Workload() provision.Workload {
	u.mu.Lock()
	defer u.mu.Unlock()
	return provision.Workload{Jobs: len(u.demands), Cores: u.leastCores(), Walltime: u.longestWalltime(), SoftWalltime: u.walltime > 0}
}

// every returns the sites.
func (u *Supply) every() []Source {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sites[:len(u.sites):len(u.sites)]
}

// Over reports whether no job is left, and none comes.
func (u *Supply) Over() bool { return u.over() }

// Full reports whether the jobs have all the workers that they want, so that they have
// no use for more pilots.
func (u *Supply) Full() bool {
	if u.Over() {
		return true
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, d := range u.demands {
		if !d.over && d.count(job.Running, job.Exited, job.Done) < d.job.Workers {
			return false
		}
	}
	return len(u.demands) > 0
}

// Short reports whether fewer workers fit than the jobs want, and gives a channel
// that is closed when that may have changed.
func (u *Supply) Short() (bool, <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	part := 0.0 // of all pilots that the jobs take
	for _, d := range u.demands {
		if !d.over {
			part += float64(d.job.Workers) / float64(d.room())
		}
	}
	return part > 1, u.changed
}

// Unpaid returns what the sites that cost nothing give the jobs, and how many workers these need
// to start.
func (u *Supply) Unpaid() (b budget.Demand) {
	u.mu.Lock()
	defer u.mu.Unlock()
	b.More = u.looks > 0 || slices.ContainsFunc(u.sites, func(r Source) bool { return !r.Paid() && r.MayGrow() })
	for _, d := range u.demands {
		if d.over {
			continue
		}
		if b.Least = max(b.Least, 1); !d.began {
			b.Least = max(b.Least, d.job.Min)
		}
		room := 0
		for id, p := range u.peers {
			if r := named(u.sites, p.Site); r != nil && !r.Paid() && d.shunned[id] == "" && p.Offer.Slots > p.Offer.Busy {
				room += d.fit(p) * int(p.Offer.Slots-p.Offer.Busy) / int(p.Offer.Slots)
			}
		}
		b.Others = max(b.Others, room)
	}
	return b
}

// leastCores returns how many cores the smallest worker needs; 0 means one slot.
func (u *Supply) leastCores() int {
	least := -1
	for _, d := range u.demands {
		if !d.over && (least < 0 || d.job.Cores < least) {
			least = d.job.Cores
		}
	}
	return max(0, least)
}

// longestWalltime returns for how long the longest worker needs a pilot; 0 means that it is not known.
func (u *Supply) longestWalltime() (longest time.Duration) {
	if u.walltime > 0 {
		return u.pilotTime()
	}
	for _, d := range u.demands {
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

// GaveUp reports whether a job was ended because it could not be had.
func (u *Supply) GaveUp() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.ContainsFunc(u.demands, func(d *Demand) bool { return d.failed != nil })
}

// Forget takes a job that is over out of the account.
func (u *Supply) Forget(d *Demand) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.demands = slices.DeleteFunc(u.demands, func(e *Demand) bool { return e == d })
}

// Nudge has sites look whether more pilots are wanted.
func (u *Supply) Nudge() {
	for _, r := range u.every() {
		r.Nudge()
	}
}

// PeerUp counts a node that has joined.
func (u *Supply) PeerUp(p wire.Peer) {
	if p.Role != wire.RolePilot {
		return
	}
	// It is here before it is no more to come: others may look in between.
	u.mu.Lock()
	u.peers[p.ID] = p
	u.remember(p, false)
	u.mu.Unlock()
	if r := u.site(p.Site); r != nil {
		r.PilotUp(p)
	}
	u.Changed()
}

// PeerDown counts a node that is gone.
func (u *Supply) PeerDown(p wire.Peer, reason wire.Reason) {
	if p.Role != wire.RolePilot {
		return
	}
	u.mu.Lock()
	delete(u.lives, p.ID) // else its site would ask for one more successor
	u.mu.Unlock()
	if r := u.site(p.Site); r != nil {
		r.PilotDown(p, reason)
	}
	u.update(func() {
		delete(u.peers, p.ID)
		u.remember(p, reason.Code == wire.ReasonNoWork)
	})
}

func (u *Supply) site(name string) Source { return named(u.every(), name) }

func named(sites []Source, name string) Source {
	for _, r := range sites {
		if r.Name() == name {
			return r
		}
	}
	return nil
}

// Changed says that a site has less or more to offer.
func (u *Supply) Changed() { u.update(func() {}) }

// update runs f under the lock, and then ends the jobs that can no longer get their pilots.
func (u *Supply) update(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f()
	close(u.changed)
	u.changed = make(chan struct{})
	waiting := func(d *Demand) bool { return d.opened && !d.over && d.failed == nil }
	if u.looks > 0 || !slices.ContainsFunc(u.demands, waiting) {
		return
	}
	growing := slices.DeleteFunc(slices.Clone(u.sites), func(r Source) bool { return !r.MayGrow() })
	for _, d := range u.demands {
		if waiting(d) && !slices.ContainsFunc(growing, func(r Source) bool { return d.mayFit(r.Name()) }) {
			d.judge()
		}
	}
}

// Peer returns what is known of a pilot that is up.
func (u *Supply) Peer(id wire.NodeID) wire.Peer {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.peers[id]
}

// Pilots returns the pilots that are up.
func (u *Supply) Pilots() []wire.Peer {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.SortedFunc(maps.Values(u.peers), func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
}

// Exhausted returns why no pilot is up and none will come; nil while that is not so.
func (u *Supply) Exhausted() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.looks > 0 || len(u.peers) > 0 || slices.ContainsFunc(u.sites, Source.MayGrow) {
		return nil
	}
	errs := []error{errors.New("no site gave a pilot")}
	for _, r := range u.sites {
		errs = append(errs, r.Failure())
	}
	return errors.Join(errs...)
}
