package flood

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// OfferTimeout is how long a pilot reserves the slots that it has offered to a job, if it gets no answer and
// another job may want them.
const OfferTimeout = 5 * time.Second

// A State is the allocation state of a slot.
type State uint8

// The states of a slot.
const (
	Free      State = iota // not reserved
	Offered                // offered to a job, which has not answered yet
	Held                   // reserved for a job that is collecting slots for workers that must start together
	Committed              // assigned to a worker
	Withheld               // reserved for the machine's owner
)

func (s State) String() string {
	names := [...]string{"free", "offered", "held", "committed", "withheld"}
	return names[min(int(s), len(names)-1)]
}

// A Claim is a reservation of some of a pilot's slots for a job. It lasts until workers start in them, or
// until it is dropped.
type Claim struct {
	Job      wire.JobID
	Epoch    uint32
	Order    uint64 // rank of the job by age; lower is older
	Primary  wire.NodeID
	Mandate  *wire.Mandate // nil if Primary is a launcher
	Place    uint8         // see [wire.Advert]
	Seq      uint64
	State    State // Offered or Held
	Expires  mono.Instant
	SentAt   mono.Instant // when the caller last sent the claim to Primary
	Wounded  bool         // the job has been asked to release these slots for an older job
	Overdue  bool         // the job has not answered within [OfferTimeout]; see [Slots.Prolong]
	Borrowed bool         // the reservation includes slots that were set aside for the machine's owner; see [Slots.Borrow]
	slots    []int
	per      int
}

// Workers returns how many workers fit in the reserved slots.
func (c *Claim) Workers() int { return len(c.slots) / c.per }

// Slots are the slots of one pilot.
type Slots struct {
	offer    wire.Offer
	states   []State
	claims   []*Claim // reservations of slots for jobs, sorted by their Seq field
	last     uint64   // sequence number of the latest reservation of slots
	withhold int      // number of slots that the machine's owner wants to keep
}

// NewSlots returns the slots of a pilot that has the resources in offer. All are free.
func NewSlots(offer wire.Offer) *Slots {
	return &Slots{offer: offer, states: make([]State, offer.Slots)}
}

// PerWorker returns how many of this pilot's slots one worker with the given requirements needs, or false
// if the worker does not fit.
func (s *Slots) PerWorker(needs *wire.Requirements) (int, bool) { return PerWorker(&s.offer, needs) }

// Count returns how many slots are in a state.
func (s *Slots) Count(state State) int {
	n := 0
	for _, st := range s.states {
		if st == state {
			n++
		}
	}
	return n
}

// Offer reserves free slots for the job of ad, and returns the reservation. It covers at most the given number of
// workers, with per slots for each. Offer returns nil if there are not enough slots for one worker.
func (s *Slots) Offer(now mono.Instant, ad *wire.Advert, per, workers int) *Claim {
	workers = min(workers, s.Count(Free)/per)
	if workers <= 0 {
		return nil
	}

	s.last++
	c := &Claim{Job: ad.Job, Epoch: ad.Epoch, Order: ad.Order, Primary: ad.Primary, Mandate: ad.Mandate, Place: ad.Place,
		Seq: s.last, State: Offered, Expires: now.Add(OfferTimeout), per: per}
	for i, st := range s.states {
		if st == Free && len(c.slots) < workers*per {
			s.states[i] = Offered
			c.slots = append(c.slots, i)
		}
	}

	s.claims = append(s.claims, c)
	return c
}

// Borrowable returns how many workers of the job of ad, with per slots for each, [Slots.Borrow] would make room
// for. Borrowing slots from the machine's owner only lets a job start: it never raises the number of slots that
// jobs use above what the job's smallest group of workers (gang) needs.
func (s *Slots) Borrowable(ad *wire.Advert, per int) int {
	free := s.Count(Free)
	available := free + s.Count(Withheld)
	allowed := max(1, int(ad.Needs.Gang))*per - (len(s.states) - available)
	workers := min(int(ad.Open), min(allowed, available)/per)
	if workers <= free/per {
		return 0
	}
	return workers
}

// Borrow is like [Slots.Offer], but also uses slots that are withheld for the machine's owner. Those are
// withheld again when they are released. It returns nil if [Slots.Borrowable] returns 0.
func (s *Slots) Borrow(now mono.Instant, ad *wire.Advert, per int) *Claim {
	workers := s.Borrowable(ad, per)
	if workers == 0 {
		return nil
	}

	missing := workers*per - s.Count(Free)
	for i, st := range s.states {
		if st == Withheld && missing > 0 {
			s.states[i] = Free
			missing--
		}
	}

	c := s.Offer(now, ad, per, workers)
	c.Borrowed = true
	return c
}

// Contended reports whether jobs occupy slots that should be set aside for the machine's owner.
func (s *Slots) Contended() bool { return s.Count(Withheld) < s.withhold }

// Find returns the job's reservation of slots with the given sequence number, or nil.
func (s *Slots) Find(job wire.JobID, seq uint64) *Claim {
	for _, c := range s.claims {
		if c.Seq == seq && c.Job == job {
			return c
		}
	}
	return nil
}

// Claims returns the current reservations of slots for jobs, oldest first. The caller must not change the
// slice.
func (s *Slots) Claims() []*Claim { return s.claims }

// Last returns the sequence number of the latest reservation of slots.
func (s *Slots) Last() uint64 { return s.last }

// Hold extends the reservation c until now+ttl, keeps only the slots that the given number of workers
// need, and frees the others. It does not extend a reservation that the job was asked to release.
func (s *Slots) Hold(now mono.Instant, c *Claim, workers int, ttl time.Duration) {
	c.slots = s.shrink(c, workers)
	for _, i := range c.slots {
		s.states[i] = Held
	}
	c.State = Held
	if !c.Wounded {
		c.Expires = now.Add(ttl)
	}
}

// Prolong extends the unanswered reservation c by [OfferTimeout].
func (s *Slots) Prolong(now mono.Instant, c *Claim) {
	c.Overdue = true
	c.Expires = now.Add(OfferTimeout)
}

// Wound records that the job that has the reservation c was asked to release those slots for an older job.
// If the job does not answer, the reservation expires within [OfferTimeout].
func (s *Slots) Wound(now mono.Instant, c *Claim) {
	c.Wounded = true
	c.Expires = min(c.Expires, now.Add(OfferTimeout))
}

// Renew extends a job's accepted reservations of slots until now+ttl, except those that the job was asked
// to release.
func (s *Slots) Renew(now mono.Instant, job wire.JobID, primary wire.NodeID, ttl time.Duration) {
	for _, c := range s.claims {
		ofJob := c.Job == job && c.Primary == primary
		if ofJob && c.State == Held && !c.Wounded {
			c.Expires = max(c.Expires, now.Add(ttl))
		}
	}
}

// Commit ends the reservation c and assigns its slots to the given number of workers. It returns the slot
// numbers of each worker, and frees the remaining slots.
func (s *Slots) Commit(c *Claim, workers int) [][]int {
	keep := s.shrink(c, workers)
	for _, i := range keep {
		s.states[i] = Committed
	}
	c.slots = nil
	s.Drop(c)
	return slices.Collect(slices.Chunk(keep, c.per))
}

// shrink frees the slots of the reservation c that the given number of workers do not need, and returns
// the slots that remain reserved.
func (s *Slots) shrink(c *Claim, workers int) []int {
	n := min(max(workers, 0)*c.per, len(c.slots))
	for _, i := range c.slots[n:] {
		s.release(i)
	}
	return c.slots[:n:n]
}

// Drop ends the reservation c and frees its slots.
func (s *Slots) Drop(c *Claim) {
	for _, i := range c.slots {
		s.release(i)
	}
	c.slots = nil
	s.claims = slices.DeleteFunc(s.claims, func(x *Claim) bool { return x == c })
}

// Free releases a worker's slots. It panics if one of them is not assigned to a worker.
func (s *Slots) Free(slots []int) {
	for _, i := range slots {
		if s.states[i] != Committed {
			panic("flood: slot freed twice")
		}
		s.release(i)
	}
}

// release frees a slot, or sets it aside for the machine's owner if the owner has fewer slots than wanted.
func (s *Slots) release(i int) {
	s.states[i] = Free
	if s.Count(Withheld) < s.withhold {
		s.states[i] = Withheld
	}
}

// Withhold sets aside the given number of slots for the machine's owner. It takes free slots at once, and
// others as they become free. Existing reservations for jobs and running workers are not affected.
func (s *Slots) Withhold(slots int) {
	s.withhold = min(max(slots, 0), len(s.states))
	have := s.Count(Withheld)
	for i, st := range s.states {
		switch {
		case st == Withheld && have > s.withhold:
			s.states[i] = Free
			have--
		case st == Free && have < s.withhold:
			s.states[i] = Withheld
			have++
		}
	}
}

// LendGPUs sets the number of GPUs that are available to workers.
func (s *Slots) LendGPUs(n int) { s.offer.GPUs = uint32(max(n, 0)) }

// Expired returns the reservations of slots that have expired.
func (s *Slots) Expired(now mono.Instant) []*Claim {
	var list []*Claim
	for _, c := range s.claims {
		if c.Expires <= now {
			list = append(list, c)
		}
	}
	return list
}

// ToWound returns the reservations that younger jobs must release so that the job of ad gets up to the given
// number of workers, with per slots for each. The youngest job's reservations come first. Slots whose release was
// already requested count as free. It returns nil if not even one worker would fit.
func (s *Slots) ToWound(ad *wire.Advert, per, workers int) []*Claim {
	free := s.Count(Free)
	var list []*Claim
	for _, c := range s.claims {
		switch {
		case c.Wounded:
			free += len(c.slots)
		case c.State == Held && olderThan(ad, c):
			list = append(list, c)
		}
	}

	slices.SortStableFunc(list, func(a, b *Claim) int {
		return cmp.Or(cmp.Compare(b.Order, a.Order), b.Job.Compare(a.Job))
	})

	n := 0
	for n < len(list) && free/per < workers {
		free += len(list[n].slots)
		n++
	}
	if free < per {
		return nil
	}
	return list[:n]
}

func olderThan(ad *wire.Advert, c *Claim) bool {
	return ad.Order < c.Order || (ad.Order == c.Order && ad.Job.Compare(c.Job) < 0)
}

// Next returns when the earliest reservation of slots expires, or false if there is none.
func (s *Slots) Next() (mono.Instant, bool) {
	if len(s.claims) == 0 {
		return 0, false
	}
	next := s.claims[0].Expires
	for _, c := range s.claims[1:] {
		next = min(next, c.Expires)
	}
	return next, true
}
