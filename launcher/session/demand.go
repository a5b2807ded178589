package session

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Demand is what one job wants of the pilots, and what it has. The lock of its
// supply guards it.
type Demand struct {
	u     *Supply
	id    wire.JobID
	job   sites.Wanted
	needs wire.Requirements

	shunned map[wire.NodeID]string // pilots that the job takes no more claims of, with reasons
	opened  bool                   // the job was submitted
	began   bool                   // it got its first workers
	over    bool                   // it has ended
	ranks   map[uint32]job.Change  // how the newest attempt of each rank does
	failed  error                  // why it was ended for want of pilots

	tasks, left int       // of a sweep: at its start, and now
	content     time.Time // when it last had all the workers that it wanted
}

// Demand registers a job that is about to be submitted. The caller ends with [Demand.Forget].
func (u *Supply) Demand(id wire.JobID, j sites.Wanted, needs wire.Requirements) *Demand {
	d := &Demand{u: u, id: id, job: j, needs: needs, shunned: make(map[wire.NodeID]string), ranks: make(map[uint32]job.Change)}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.demands = append(u.demands, d)
	return d
}

// Open reports that the job was submitted. From now on it can be given up.
func (d *Demand) Open() {
	d.u.update(func() { d.opened = true })
	d.u.nudge()
}

// Granted reports that the job has got workers.
func (d *Demand) Granted() { d.u.update(func() { d.began = true }) }

// End reports that the job has ended.
func (d *Demand) End() {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	d.over = true
	d.u.checkDrained()
}

// Forget removes the job from the supply.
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

// Worker takes what happened to the newest attempt of a rank.
func (d *Demand) Worker(rank uint32, c job.Change) {
	if c == job.Lost || c == job.Stopped && d.job.Whole { // it wants slots again, and its pilot may have been the last one
		d.u.update(func() { d.ranks[rank] = c })
	} else {
		d.u.mu.Lock()
		d.ranks[rank] = c
		d.u.mu.Unlock()
	}
	d.u.nudge()
}

// Shun notes that workers of the job do not start on a pilot.
func (d *Demand) Shun(p wire.Peer, reason wire.Reason) {
	d.u.update(func() {
		d.shunned[p.ID] = fmt.Sprintf("site %s: workers do not start on %s: %s", p.Site, p.Name, format.Reason(reason))
	})
}

// count returns how many ranks' newest attempts do one of these.
func (d *Demand) count(changes ...job.Change) (n int) {
	for _, c := range d.ranks {
		if slices.Contains(changes, c) {
			n++
		}
	}
	return n
}

// judge ends the job when the pilots that are up have no room for it. No others come.
func (d *Demand) judge() {
	if d.count(job.Exited, job.Done) >= d.job.Workers {
		return // the programs have ended by themselves; what they left may wait on a head node
	}
	room := d.room()
	need := d.job.Min
	if d.began && (!d.job.Whole || d.count(job.Granted, job.Staging, job.Running, job.Exited, job.Done) > 0) {
		need = 1 // what is lost now can take the slots of those that end
	}
	if room >= need {
		return
	}
	d.failed = d.explain(room, need)
	// Not from here: we may be on the agent's loop.
	go d.u.giveUp(d.id)
}

// room is how many workers fit on the pilots that are up, as far as their sites were
// asked for so many.
func (d *Demand) room() (n int) {
	sites := make(map[string]int)
	for id, p := range d.u.peers {
		if d.shunned[id] == "" {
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

// fit is how many workers fit on a pilot when it is empty.
func (d *Demand) fit(p wire.Peer) int {
	if len(d.needs.Platforms) > 0 && !slices.Contains(d.needs.Platforms, p.Platform) || d.outlasts(p.Site) {
		return 0
	}
	per, ok := flood.NewSlots(p.Offer).PerWorker(&d.needs)
	if !ok {
		return 0
	}
	return int(p.Offer.Slots) / per
}

// explain tells why there is no room for a job.
func (d *Demand) explain(room, need int) error {
	text := fmt.Sprintf("the sites gave room for %d of the %d %s needed", room, need, format.Plural(need, "worker"))
	if room > 0 {
		text += "; " + sites.Fewer(room, d.job.Whole)
	}
	errs := []error{errors.New(text)}
	told := make(map[string]bool)
	pilots := slices.SortedFunc(maps.Values(d.u.peers), func(a, b wire.Peer) int { return a.ID.Compare(b.ID) })
	for _, r := range d.u.sites {
		pilots = append(pilots, d.u.seen[r.Name()].kinds...)
	}
	for _, p := range pilots {
		if text := d.lacks(p); text != "" && !told[text] && len(told) < maxLacks {
			told[text] = true
			errs = append(errs, errors.New(text))
		}
	}
	for _, r := range d.u.sites {
		if err := r.Failure(); err != nil {
			errs = append(errs, err)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(d.shunned), wire.NodeID.Compare) {
		errs = append(errs, errors.New(d.shunned[id]))
	}
	return errors.Join(errs...)
}

// maxLacks is how many reasons are told why pilots that are up are of no use.
const maxLacks = 10

// lacks says why no worker fits on a pilot, however empty it is; nothing if one does.
func (d *Demand) lacks(p wire.Peer) string {
	if d.fit(p) > 0 {
		return ""
	}
	has, needs := p.Offer, d.needs
	text := "site " + p.Site + ": "
	switch {
	case len(needs.Platforms) > 0 && !slices.Contains(needs.Platforms, p.Platform):
		return text + fmt.Sprintf("its pilots run on %s, the application on %s", p.Platform, strings.Join(needs.Platforms, ", "))
	case d.outlasts(p.Site):
		return text + fmt.Sprintf("its pilots last %v at most; --walltime asks for less", d.u.seen[p.Site].longest)
	case needs.GPUs > has.GPUs && has.GPUs == 0:
		return text + fmt.Sprintf("no GPU was found there, a worker needs %d; --gpus 0 asks for none", needs.GPUs)
	case needs.GPUs > has.GPUs:
		return text + fmt.Sprintf("a pilot has %d %s, a worker needs %d; --gpus %[1]d asks for what there is", has.GPUs, format.Plural(int(has.GPUs), "GPU"), needs.GPUs)
	case needs.Cores > has.Cores:
		return text + fmt.Sprintf("a pilot has %d %s, a worker needs %d; --cores %[1]d asks for what there is", has.Cores, format.Plural(int(has.Cores), "core"), needs.Cores)
	case needs.Memory > has.Memory:
		return text + fmt.Sprintf("a pilot has %s of memory, a worker needs %s; --memory asks for less", bytesize.Format(has.Memory), bytesize.Format(needs.Memory))
	case needs.Disk > has.Disk:
		return text + fmt.Sprintf("a pilot has %s of scratch, a worker needs %s; --disk asks for less", bytesize.Format(has.Disk), bytesize.Format(needs.Disk))
	}
	return ""
}

// Why returns what is behind the end of a job, nil when it speaks for itself.
func (d *Demand) Why(end core.JobEnded) error {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	if end.Outcome == job.Sites && d.failed != nil {
		return d.failed
	}
	return nil
}

// WalltimeMargin is how much sooner than the job's limit a pilot may leave that still
// counts as one that stays for all of it.
const WalltimeMargin = time.Minute
