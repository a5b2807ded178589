package session

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Demand tracks the slots that one job needs and the workers that it has. It is guarded by the mutex of
// its [Supply].
type Demand struct {
	u     *Supply
	id    wire.JobID
	job   sites.Needs
	needs wire.Requirements

	excluded map[wire.NodeID]error // pilots that get no more workers of the job, with the reasons
	unfit    []string              // the paid sites at which the job would fail again, so that no more instances are rented for it
	exceeded []error               // the reasons that were passed to [Demand.StopRenting]
	refused  map[string]error      // why a site adds no more pilots for the sweep, by the site's name
	opened   bool                  // the job was submitted
	began    bool                  // the job was granted its first workers
	stopping bool                  // see [Demand.Stop]
	over     bool                  // the job has ended
	ranks    map[uint32]job.Change // state of the newest attempt of each rank
	failed   error                 // why the job was ended for lack of pilots

	hubsNeeded   []string  // see [Demand.NeedHubs]
	needsHost    bool      // see [Demand.NeedAnotherHost]
	needsOwn     bool      // see [Demand.NeedOwnSite]
	awaitsGuests bool      // the job has no room, and only guests can provide some
	noRoomSince  time.Time // when the job first had no room and no site could provide more; zero before that

	tasks, left   int       // a sweep's number of tasks at its start, and now
	finishing     int       // see [Demand.SetFinishing]
	lastSatisfied time.Time // when the job last had all the workers that it wanted
}

// Demand registers a job that is about to be submitted. The caller must finally call [Demand.Forget].
func (sup *Supply) Demand(id wire.JobID, j sites.Needs, needs wire.Requirements) *Demand {
	d := &Demand{u: sup, id: id, job: j, needs: needs, excluded: make(map[wire.NodeID]error), ranks: make(map[uint32]job.Change)}
	d.refused = make(map[string]error)
	sup.mu.Lock()
	defer sup.mu.Unlock()
	sup.demands = append(sup.demands, d)
	return d
}

// NeedHubs sets the sites whose hubs have the only copy of one of the job's checkpoints. Their instances are not released.
func (d *Demand) NeedHubs(sites []string) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	d.hubsNeeded = sites
}

// Open records that the job was submitted. From now on the [Supply] may end the job for lack of pilots.
func (d *Demand) Open() {
	d.u.update(func() {
		d.opened = true
		for _, r := range d.u.sites {
			if r.Paid() && d.mayUse(r.Name()) {
				d.u.largestNew[r.Name()] = max(d.u.largestNew[r.Name()], min(d.work(), d.job.Workers))
			}
		}
	})
	d.u.nudge()
}

// SetWorkers changes the number of workers that a sweep wants.
func (d *Demand) SetWorkers(n int) {
	d.u.update(func() { d.job.Workers = n })
	d.u.nudge()
}

// SetFinishing sets the number of a sweep's tasks that need no worker, because one that has lost its rank runs them.
func (d *Demand) SetFinishing(tasks int) {
	d.u.mu.Lock()
	changed := d.finishing != tasks
	d.finishing = tasks
	d.u.mu.Unlock()

	if changed {
		d.u.nudge()
	}
}

// Workers returns the number of workers that the job wants.
func (d *Demand) Workers() int {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	return d.job.Workers
}

// Granted records that the job has been granted workers.
func (d *Demand) Granted() { d.u.update(func() { d.began = true }) }

// Stop records that the job is being stopped, which may take a minute. It gets no further pilots, although its workers
// end. The sites stay in use, because they still have its results.
func (d *Demand) Stop() {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	d.stopping = true
}

// mayStartWorkers reports whether the job can use further pilots. The caller must hold the supply's mutex.
func (d *Demand) mayStartWorkers() bool { return !d.stopping && !d.over }

// End records that the job has ended.
func (d *Demand) End() {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	d.over = true
	d.u.checkDrained()
}

// Forget removes the job from its [Supply], which then requests no pilots for it.
func (d *Demand) Forget() {
	u := d.u
	u.mu.Lock()
	defer u.mu.Unlock()
	u.demands = slices.DeleteFunc(u.demands, func(other *Demand) bool { return other == d })
	u.checkDrained()
}

// alone reports whether no other job can compete for the pilots.
func (d *Demand) alone() bool {
	u := d.u
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.draining && len(u.demands) == 1
}

// Worker records a state change of the newest attempt of a rank.
func (d *Demand) Worker(rank uint32, c job.Change) {
	// The rank needs slots again, and its pilot may have been the last one.
	needsSlots := c == job.Lost || (c == job.Stopped && d.job.Whole)
	if needsSlots {
		d.u.update(func() { d.ranks[rank] = c })
	} else {
		d.u.mu.Lock()
		d.ranks[rank] = c
		d.u.mu.Unlock()
	}
	d.u.nudge()
}

// Exclude records that workers of the job fail to start on a pilot. The text becomes a part of the job's
// error if too few pilots remain.
//
// The instances of a cloud are all alike. If none that is up can start workers, no more are rented for the job.
func (d *Demand) Exclude(p wire.Peer, text string) {
	d.u.update(func() {
		d.excluded[p.ID] = gat.AtSite(p.Site, errors.New(text))
		for id, other := range d.u.peers {
			if other.Site == p.Site && d.excluded[id] == nil {
				return
			}
		}
		if r := named(d.u.sites, p.Site); r != nil && r.Paid() && d.mayUse(p.Site) {
			d.unfit = append(d.unfit, p.Site)
		}
	})
}

// StopRenting records that the job exceeds a limit which every instance of a paid site has. Running workers continue.
// The text becomes a part of the job's error if no other site has room. StopRenting reports whether instances could
// be rented for the job until now.
func (d *Demand) StopRenting(site, text string) (stopped bool) {
	d.u.update(func() {
		stopped = d.mayUse(site)
		if stopped {
			d.unfit = append(d.unfit, site)
			d.exceeded = append(d.exceeded, gat.AtSite(site, errors.New(text)))
		}
	})
	return stopped
}

// mayUse reports whether new pilots may be started for the job at a site. The caller must hold the supply's mutex.
func (d *Demand) mayUse(site string) bool {
	return d.needs.AllowsSite(site) && !slices.Contains(d.unfit, site)
}

// AwaitsGuests returns why the job has no room, if the job is waiting for guests. Otherwise it returns nil.
func (d *Demand) AwaitsGuests() error {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	if !d.awaitsGuests || d.over {
		return nil
	}
	return d.explain(d.room(), d.job.Min)
}

// count returns the number of ranks whose newest attempt is in one of the given states.
func (d *Demand) count(changes ...job.Change) (n int) {
	for _, c := range d.ranks {
		if slices.Contains(changes, c) {
			n++
		}
	}
	return n
}

// failIfNoRoom ends the job if the running pilots have no room for it. It is called only when no site can start
// further pilots on which a worker may fit. A job that may run at guests continues while guests are expected.
func (d *Demand) failIfNoRoom() {
	if d.count(job.Exited, job.Done) >= d.job.Workers {
		return // do not fail the job: all its programs have exited, and their results may still be on a head node
	}

	room := d.room()
	need := d.job.Min
	if d.began && (!d.job.Whole || d.count(job.Granted, job.Staging, job.Running, job.Exited, job.Done) > 0) {
		need = 1 // room for one worker is enough, because lost workers can restart in the slots of workers that end
	}
	if room >= need {
		return
	}

	now := time.Now()
	d.noRoomSince = cmp.Or(d.noRoomSince, now)
	d.awaitsGuests = d.needs.Guests && d.u.expectsGuests != nil && d.u.expectsGuests(now, d.noRoomSince)
	if d.awaitsGuests {
		return
	}

	d.failed = d.explain(room, need)
	// Use a goroutine, because this call may be running on the agent's loop.
	go d.u.giveUp(d.id)
}

// room returns the number of workers that fit on the running pilots, with each site capped at its limit on
// workers.
func (d *Demand) room() (n int) {
	sites := make(map[string]int)
	for id, p := range d.u.peers {
		if d.excluded[id] == nil {
			sites[p.Site] += d.fit(p)
		}
	}

	for name, room := range sites {
		if r := named(d.u.sites, name); r != nil {
			if most := r.MaxWorkers(); most > 0 {
				room = min(room, most)
			}
		}
		n += room
	}
	return n
}

// fit returns the number of workers that fit on a pilot when all its slots are free.
func (d *Demand) fit(p wire.Peer) int {
	wrongPlatform := len(d.needs.Platforms) > 0 && !slices.Contains(d.needs.Platforms, p.Platform)
	if !d.needs.AllowsSite(p.Site) || wrongPlatform || d.outlasts(p.Site) {
		return 0
	}

	per, ok := flood.NewSlots(p.Offer).PerWorker(&d.needs)
	if !ok {
		return 0
	}
	return int(p.Offer.Slots) / per
}

// explain returns an error that describes why there is no room for the job.
func (d *Demand) explain(room, need int) error {
	causes := d.causes()
	text := "no site can start a worker"
	switch {
	case room > 0:
		text = fmt.Sprintf("the sites have room for only %d of the %d required workers", room, need)
		text = hint.Add(text, sites.FewerWorkersHint(room, d.job.Whole))
	case len(causes) == 0:
		text = "no pilot is left for the job, and no site can start another"
	case len(causes) == 1:
		return causes[0]
	}
	return errors.Join(slices.Insert(causes, 0, errors.New(text))...)
}

// causes returns the reasons why sites and pilots cannot run the job's workers.
func (d *Demand) causes() []error {
	errs := slices.Clone(d.exceeded)
	for _, site := range slices.Sorted(maps.Keys(d.refused)) {
		errs = append(errs, gat.AtSite(site, d.refused[site]))
	}

	type shortfall struct{ site, text string }
	reported := make(map[shortfall]bool)
	pilots := slices.SortedFunc(maps.Values(d.u.peers), func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
	for _, r := range d.u.sites {
		pilots = append(pilots, d.u.seen[r.Name()].kinds...)
	}
	for _, p := range pilots {
		s := shortfall{p.Site, d.shortfall(p)}
		if s.text != "" && !reported[s] && len(reported) < maxShortfalls {
			reported[s] = true
			errs = append(errs, gat.AtSite(s.site, errors.New(s.text)))
		}
	}

	for _, r := range d.u.sites {
		if err := r.Failure(); err != nil && d.needs.AllowsSite(r.Name()) {
			errs = append(errs, gat.AtSite(r.Name(), err))
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(d.excluded), wire.NodeID.Compare) {
		s := shortfall{text: d.excluded[id].Error()}
		if !reported[s] {
			reported[s] = true
			errs = append(errs, d.excluded[id])
		}
	}
	return errs
}

// maxShortfalls is the maximum number of reasons that causes lists for pilots on which no worker fits.
const maxShortfalls = 10

// shortfall returns the reason why no worker fits on a pilot even when all its slots are free. It returns ""
// if a worker fits.
func (d *Demand) shortfall(p wire.Peer) string {
	if d.fit(p) > 0 || !d.needs.AllowsSite(p.Site) {
		return ""
	}

	has := p.Offer
	needs := d.needs
	if has.Slots == 0 {
		return "" // the pilot joined only to report an error, such as a wrong GPU model
	}
	switch {
	case len(needs.Platforms) > 0 && !slices.Contains(needs.Platforms, p.Platform):
		return fmt.Sprintf("the pilots run on %s, but the program needs %s", p.Platform, strings.Join(needs.Platforms, ", "))
	case d.outlasts(p.Site):
		return d.walltimeLimit(p.Site)
	case needs.GPUs > has.GPUs && has.GPUs == 0:
		return hint.Add(fmt.Sprintf("no GPU was found, but a worker needs %d", needs.GPUs), "to run without GPUs, add --gpus 0")
	case needs.GPUs > has.GPUs:
		return hint.Add(fmt.Sprintf("a pilot has %d %s, but a worker needs %d", has.GPUs, format.Plural(int(has.GPUs), "GPU"), needs.GPUs),
			fmt.Sprintf("add --gpus %d", has.GPUs))
	case needs.Cores > has.Cores:
		return hint.Add(fmt.Sprintf("a pilot has %d %s, but a worker needs %d", has.Cores, format.Plural(int(has.Cores), "core"), needs.Cores),
			fmt.Sprintf("add --cores %d", has.Cores))
	case needs.Memory > has.Memory:
		return hint.Add(fmt.Sprintf("a pilot has %s of memory, but a worker needs %s", bytesize.Format(has.Memory), bytesize.Format(needs.Memory)),
			"request less with --memory")
	case needs.Disk > has.Disk:
		return hint.Add(fmt.Sprintf("a pilot has %s of scratch space, but a worker needs %s", bytesize.Format(has.Disk), bytesize.Format(needs.Disk)),
			"request less with --disk")
	}
	return ""
}

// walltimeLimit explains what limits the wall time of a site's pilots.
func (d *Demand) walltimeLimit(site string) string {
	text := hint.Add(fmt.Sprintf("the pilots run for at most %v", d.u.seen[site].longest), "request less time with --walltime")
	r := named(d.u.sites, site)
	if r == nil {
		return text
	}
	return cmp.Or(r.WalltimeLimit(d.job.Walltime), text)
}

// Cause returns the cause of a job's end if the supply ended the job for lack of pilots. Otherwise it
// returns nil.
func (d *Demand) Cause(end core.JobEnded) error {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	if end.Outcome == job.Sites && d.failed != nil {
		return d.failed
	}
	return nil
}

// AllFailedWith reports whether the job may use any site, and each of those has failed with an error that matches target.
func (d *Demand) AllFailedWith(target error) bool {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	failed := func(r source) bool { return errors.Is(r.Failure(), target) }
	return d.allowsAny(failed) && !d.allowsAny(func(r source) bool { return !failed(r) })
}

// WalltimeMargin is the amount by which a pilot's remaining time may fall short of a job's wall time, and
// still count as enough for the job.
const WalltimeMargin = time.Minute
