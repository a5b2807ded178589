package queue

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// removalDelay is the time that a scheduler needs to remove a cancelled job from its count of the user's jobs.
const removalDelay = 5 * time.Second

// retryOrdinary is how long small pilots go first after ordinary ones were last seen waiting. Without this limit, one busy
// moment would leave the rest of a sweep to pilots that each run a single task. See TestOrdinaryPilotsAreTriedAgain.
const retryOrdinary = 10 * time.Minute

// Sizes is the part of a [Queue] that counts pilots by the workers for which they have room.
//
// A site may have two sizes of pilot. A small pilot asks for what one task of a job array would, and an ordinary one
// for more cores or more time. The size that has started last is submitted first. The other size is added when the
// scheduler lets the first wait. Both then wait for the same missing workers, and whichever starts cancels the other.
type Sizes struct {
	q     *Queue
	terms Terms

	small       submitter
	smallFirst  bool // small pilots are submitted before ordinary ones
	smallBarred bool // the scheduler does not accept small pilots
	crowded     bool // the scheduler has refused small pilots because of a limit on jobs

	ordinaryWaitedAt time.Time     // when ordinary pilots were last known to wait
	ending           []wire.NodeID // see [Sizes.SetEnding]
}

// Terms describes the pilots of a site at which the launcher chooses their number. With the zero value, each pilot counts as
// one worker, and [Limits].Pilots is the target.
type Terms struct {
	Workers      int  // workers that the running pilots should have room for
	Each         int  // workers on an ordinary pilot
	Cores        int  // cores of one worker
	UsesAllCores bool // a pilot that gets more cores than it has asked for runs more workers
	Small        bool // small pilots may start where ordinary ones do not

	MaxJobs int           // the site's limit on running and waiting jobs together; 0 if none is known
	Pause   time.Duration // time between two submissions of one size, so that pilots that end together are replaced together
}

// Set replaces the terms.
func (s *Sizes) Set(t Terms) { s.terms = t }

// Terms returns the terms that apply now.
func (s *Sizes) Terms() Terms {
	t := s.terms
	t.Small = t.Small && !s.smallBarred
	return t
}

// each returns the workers for which a new pilot of one size has room.
func (s *Sizes) each(small bool) int {
	if small {
		return 1
	}
	return max(1, s.terms.Each)
}

// A request is the size for which the pilots of a job have asked.
type request struct {
	workers int // 0 if only the pilot can show that
	cores   int // 0 if unknown
}

// ordinary returns the request of the next ordinary pilot. It omits the workers of cores that the site is only expected to
// grant, because the next node may be smaller.
func (s *Sizes) ordinary() request {
	r := request{workers: s.each(false), cores: s.q.lim.Cores}
	if s.terms.UsesAllCores {
		r.workers = min(r.workers, max(1, r.cores/s.terms.Cores))
	}
	return r
}

// workersOf returns the workers for which a connected pilot has room. See TestPilotCountsWithItsRealCores.
func (s *Sizes) workersOf(j *job, p pilot) int {
	if s.terms.Cores == 0 {
		return 1
	}

	byCores := max(1, p.offered/s.terms.Cores)
	if s.terms.UsesAllCores {
		return max(j.workers, byCores)
	}
	return cmp.Or(j.workers, min(byCores, s.each(false)))
}

// workersOfJob returns the workers of all pilots of a job, whether or not they are connected.
func (s *Sizes) workersOfJob(j *job) int {
	connected := 0
	for _, p := range j.up {
		connected += s.workersOf(j, p)
	}
	return max(connected, j.pilots*max(1, j.workers))
}

// target returns the number of workers that the site should have room for.
func (s *Sizes) target() int {
	return min(cmp.Or(s.terms.Workers, s.q.lim.Pilots), s.q.Ends.maxWorkers)
}

// running returns the workers of the connected pilots that will stay.
func (s *Sizes) running() (workers int) {
	for _, j := range s.q.order {
		for _, p := range j.up {
			if j.keeps(p) {
				workers += s.workersOf(j, p)
			}
		}
	}
	return workers
}

// keeps reports whether a connected pilot of the job will stay, and can run the workers.
func (j *job) keeps(p pilot) bool {
	isCancelled := j.cancelled || j.revoked
	return !isCancelled && !p.spared && p.role != Unfit
}

// A Role says how a connected pilot relates to the job for which the next pilots are sized. It matters only in a session
// with several jobs.
type Role int

// The roles of a pilot.
const (
	Dedicated Role = iota // the pilot counts towards the target, and is spared if it is surplus
	Shared                // it counts, and is never surplus, because other jobs need it
	Unfit                 // it cannot run the job, so it neither counts nor is surplus
)

// SetRoles replaces the roles of the connected pilots.
func (s *Sizes) SetRoles(roles map[wire.NodeID]Role) {
	for _, j := range s.q.order {
		for node, p := range j.up {
			p.role = roles[node]
			j.up[node] = p
		}
	}
}

// IsUnfit reports whether a job has a pilot with the role [Unfit].
func (s *Sizes) IsUnfit(id gat.JobID) bool {
	j := s.q.jobs[id]
	return j != nil && slices.ContainsFunc(slices.Collect(maps.Values(j.up)), func(p pilot) bool { return p.role == Unfit })
}

// missing returns the workers for which no connected pilot has room. It is negative if there is room for too many.
func (s *Sizes) missing() int { return s.target() + s.successors() - s.running() }

// missingFor is like missing, for pilots of one size. It also counts the pilots of the other size that are starting.
func (s *Sizes) missingFor(small bool) int {
	missing := s.missing()
	for _, j := range s.q.order {
		if j.small != small && j.state == gat.Running {
			missing -= j.pending() * max(1, j.workers)
		}
	}
	return missing
}

// expected returns the workers of the pilots that are submitted and have not connected.
func (s *Sizes) expected() int {
	q := s.q
	ordinary := q.pendingPilots(false) * s.each(false)
	return max(ordinary, q.pendingPilots(true)) + q.submitting*s.each(q.submittingSmall)
}

// pilotsFor returns the number of pilots of one size that have room for the given workers.
func (s *Sizes) pilotsFor(workers int, small bool) int {
	if workers <= 0 || (small && !s.Terms().Small) {
		return 0
	}
	return (workers-1)/s.each(small) + 1
}

// MarkSmall records that the given jobs run small pilots.
func (s *Sizes) MarkSmall(ids []gat.JobID) {
	for _, id := range ids {
		j := s.q.jobs[id]
		if j == nil {
			continue
		}

		j.small = true
		j.request = request{workers: 1, cores: s.terms.Cores}
	}
}

// IsSmall reports whether a job was submitted as a small pilot.
func (s *Sizes) IsSmall(id gat.JobID) bool { return s.q.jobs[id] != nil && s.q.jobs[id].small }

// IsUndersized reports whether a job runs a pilot for fewer workers than the next ordinary pilot will have room for.
func (s *Sizes) IsUndersized(id gat.JobID) bool {
	j := s.q.jobs[id]
	return j != nil && len(j.up) > 0 && s.workersOfJob(j) < s.each(false)
}

// IsSpared reports whether a job has a pilot that is to leave after its present tasks.
func (s *Sizes) IsSpared(id gat.JobID) bool {
	j := s.q.jobs[id]
	return j != nil && slices.ContainsFunc(slices.Collect(maps.Values(j.up)), func(p pilot) bool { return p.spared })
}

// RefuseSmall records that the scheduler has refused or held small pilots. That is no reason to give up the site.
// If final is set, no more are submitted, and the waiting ones are cancelled. See TestRefusedSmallPilotsDoNotFailTheSite.
func (s *Sizes) RefuseSmall(now time.Time, err error, final bool) {
	s.small.refuse(now, err)
	s.smallBarred = s.smallBarred || final
	s.crowded = s.small.atJobLimit

	// Only the refusals of ordinary pilots can end a site that accepts nothing.
	if s.q.pendingPilots(false) == 0 {
		s.smallFirst = false
	}
}

// waits reports whether the scheduler has listed a pilot of one size as waiting, for a limit on jobs or for another reason.
func (s *Sizes) waits(small, atJobLimit bool) bool {
	return slices.ContainsFunc(s.q.order, func(j *job) bool {
		isWaiting := j.pending() > 0 && j.listed && j.state == gat.Queued
		return isWaiting && j.small == small && j.atJobLimit == atJobLimit
	})
}

// OrdinaryWait reports whether the scheduler has listed ordinary pilots as waiting for something other than a limit on jobs.
func (s *Sizes) OrdinaryWait() bool { return s.waits(false, false) }

// AtJobLimit reports whether a limit on the user's jobs keeps the site from getting the missing workers.
func (s *Sizes) AtJobLimit() bool {
	if s.missing() <= 0 || s.q.maxWaiting == 0 {
		return false
	}

	needsMoreJobs := s.expected() < min(s.missing(), s.q.maxWaiting)
	getsNoMoreJobs := s.q.ordinary.atJobLimit || s.placesLeft() <= 0
	if needsMoreJobs && getsNoMoreJobs {
		return true
	}
	return s.waits(false, true) || s.waits(true, true)
}

// placesLeft returns how many more jobs the site's known limit allows.
func (s *Sizes) placesLeft() int {
	if s.terms.MaxJobs == 0 {
		return unlimited
	}
	return s.terms.MaxJobs - s.q.live() - s.q.pendingPilots(false) - s.q.pendingPilots(true)
}

// submit decides which pilots to submit.
func (s *Sizes) submit(d *Actions, a *alarm) {
	q := s.q
	if s.OrdinaryWait() {
		s.ordinaryWaitedAt = a.now
	}

	wantsPilots := !q.full && q.closed == nil
	if !wantsPilots || q.submitting != 0 {
		return
	}

	hasWaitedLately := a.now.Sub(s.ordinaryWaitedAt) < retryOrdinary
	if s.smallFirst && hasWaitedLately && s.Terms().Small {
		s.submitSize(d, a, true)
		smallWait := s.waits(true, false) || s.waits(true, true)
		if d.Submit == 0 && smallWait {
			s.submitSize(d, a, false)
		}
		return
	}

	// Small pilots would only take the places of ordinary ones that wait for a limit on jobs.
	s.submitSize(d, a, false)
	if d.Submit == 0 && s.OrdinaryWait() {
		s.submitSize(d, a, true)
	}
}

// submitSize submits as many pilots of one size as the missing workers need.
func (s *Sizes) submitSize(d *Actions, a *alarm, small bool) {
	q := s.q

	// A lost pilot is not replaced before the scheduler has given its reason, because a person may have cancelled its
	// job. See TestCancelledJobIsNotReplaced.
	workers := min(s.missingFor(small), q.maxWaiting) - q.Ends.unexplained()
	n := s.pilotsFor(workers, small) - q.pendingPilots(small)
	if n <= 0 {
		return
	}

	hasNoPlace := s.crowded || s.placesLeft() <= 0
	if small && hasNoPlace {
		s.makePlace(d, a.now)
	}
	n = min(n, s.placesLeft())

	sub := q.submitterOf(small)
	if n <= 0 || !a.due(sub.pausedUntil) || !a.due(q.Ends.resumeAt()) {
		return
	}
	d.Submit = sub.begin(n)
	d.Small = small
	q.submitting = d.Submit
	q.submittingSmall = small
	q.submittingSize = s.ordinary()
}

// makePlace cancels the newer half of the waiting ordinary pilots, if they fill the site's limit on submitted jobs. Otherwise no
// pilot would run although the cluster has free cores. The oldest always keeps its place. See TestOrdinaryPilotsMakePlace.
func (s *Sizes) makePlace(d *Actions, now time.Time) {
	q := s.q
	s.crowded = false
	surplus := q.pendingPilots(false) / 2
	if surplus == 0 || q.pendingPilots(true) > 0 {
		return
	}

	q.cancelNewest(d, surplus, false)
	s.smallFirst = true
	s.small.pausedUntil = now.Add(removalDelay)
}

// Yield gives the places of up to n undersized pilots to waiting ordinary ones, at a site that limits the running jobs. Those
// pilots finish their tasks and leave. [Queue.Next] cancels the waiting small ones, which would take the places first.
// See TestUndersizedPilotsYield.
func (s *Sizes) Yield(n int) {
	q := s.q
	yielded := 0
	for _, j := range slices.Backward(q.order) {
		if yielded < n && s.IsUndersized(j.id) { // one that is spared already counts too
			j.spare()
			yielded++
		}
	}
	if yielded == 0 {
		return
	}

	s.smallFirst = false
	for _, j := range q.order {
		if j.small && j.isWaiting() {
			j.replaced = true
		}
	}
}

// spare marks the job's pilots as spared.
func (j *job) spare() {
	for node, p := range j.up {
		p.spared = true
		j.up[node] = p
	}
}

// spareSurplus marks pilots as spared as long as the others have room for all workers. That happens if pilots of both sizes
// start together, or get more cores than they have asked for. It begins with those that have connected last, which are
// the least likely to have work. See TestSurplusPilotsAreSpared.
func (s *Sizes) spareSurplus() {
	if s.terms.Cores > 0 {
		s.Shrink()
	}
}

// Shrink spares the surplus pilots now, also if their number is fixed.
func (s *Sizes) Shrink() {
	surplus := -s.missing()
	if surplus <= 0 {
		return
	}

	staying := slices.DeleteFunc(slices.Clone(s.q.order), func(j *job) bool { return j.cancelled || j.revoked })
	slices.SortStableFunc(staying, func(a, b *job) int { return a.joinedAt.Compare(b.joinedAt) })
	for _, j := range slices.Backward(staying) {
		for _, p := range j.up {
			workers := s.workersOf(j, p)
			mayLeave := !p.spared && p.role == Dedicated
			if mayLeave && workers <= surplus {
				j.spare()
				surplus -= workers
			}
		}
	}
}

// Release returns the connected pilots that should leave as soon as they have no work. Those are the
// spared pilots, and all pilots if all is set.
func (q *Queue) Release(all bool) (pilots []wire.NodeID) {
	for _, j := range q.order {
		for _, node := range slices.SortedFunc(maps.Keys(j.up), wire.NodeID.Compare) {
			if p := j.up[node]; p.spared || all {
				p.released = true
				j.up[node] = p
				pilots = append(pilots, node)
			}
		}
	}
	return pilots
}

// Released reports whether [Queue.Release] has returned a pilot that is still connected.
func (q *Queue) Released(node wire.NodeID) bool {
	return slices.ContainsFunc(q.order, func(j *job) bool { return j.up[node].released })
}
