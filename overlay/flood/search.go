package flood

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Timeouts and sizes of the search for free slots for a job.
const (
	fewPilots = 64 // in a session with at most this many pilots, it is cheap enough to ask every pilot for slots for each job

	maxRounds       = 3                       // rounds of asking hubs with known free slots, before the advert is flooded
	roundTimeout    = 1500 * time.Millisecond // timeout for the hubs asked in one round to supply slots, in addition to the longest round trip
	findTimeout     = time.Second             // timeout for a pilot's hub to send the requested tables of free slots
	workersPerSpare = 16                      // one spare worker is requested for every workersPerSpare workers
)

// A Search is the state of the search for one job's slots. It runs on the job's primary.
//
// The search first asks hubs that are known to have free slots. It picks hubs whose pilots are close
// together, and asks for a few more slots than needed.
//
// If the tables show too few free slots, or slots are still missing after a few rounds, it floods the
// advert. The job is then in every pilot's queue, and takes the first slots that become free.
type Search struct {
	rounds   int
	requests []hubRequest
	deadline mono.Instant // when the search stops waiting for the hubs asked last to supply slots, or for this node's hub to send the reports of free slots

	found   bool // whether this node's hub has answered the request for its tables of free slots
	finding bool
	flooded bool // the job's advert is sent to all nodes
}

type hubRequest struct {
	hub     wire.NodeID
	workers int
	claimed int
}

// A View is the input of a [Search] for free slots: what this node knows about the hubs and about the job.
type View struct {
	Tables      *Tables
	Stale       bool // other jobs take and free slots faster than the hubs' reports of free slots are updated
	Needs       *wire.Requirements
	Existing    []Place                              // hubs at which the job already has workers or reserved slots
	Links       func(hub wire.NodeID) []wire.HubLink // returns a hub's measured links, sorted by ID; nil if none are known
	Reachable   func(hub wire.NodeID) bool           // reports whether an advert can be sent to a hub; nil means always
	From        Place                                // location of the job's primary
	NeedsTables bool                                 // the tables of free slots must be requested from this node's hub; see Step.Find
}

// shouldFlood reports whether the job's advert should go to all nodes at once. Asking a hub whose report of free
// slots is stale costs a whole round, and gains nothing when there are no hubs to choose among.
func (v *View) shouldFlood(want int) bool {
	choice := v.Tables.Len() > 1 && (want > 1 || len(v.Existing) > 0)
	return v.Stale && !choice && v.Tables.pilots() <= fewPilots
}

// A Step is the action that the caller must take next in a [Search] for a job's slots.
type Step struct {
	To         []wire.Ask    // send the job's advert to these hubs
	Flood      bool          // send the job's advert to all nodes, and ignore the To field
	Find       bool          // ask this node's hub for the tables of free slots, and call Search.Found when they arrive
	Spare      int           // number of extra workers, beyond those the job needs, for which slots may be accepted
	Until      mono.Instant  // when to call Search.Next again with a new version of the job's advert; 0 means when the job changes
	Distrusted []wire.NodeID // hubs newly found to supply fewer slots than they report
}

// Open reports whether any hub stores the job's advert. If so, the recipients must be notified when the advert
// changes.
func (s *Search) Open() bool { return s.flooded }

// Next returns the next step in the search for slots for a job that needs want more workers. Call it for
// every new version of the job's advert.
func (s *Search) Next(now mono.Instant, want int, v View) Step {
	var step Step
	if want == 0 {
		for _, a := range s.requests {
			if a.claimed >= a.workers {
				v.Tables.trust(a.hub)
			}
		}
		step.Flood = s.flooded
		*s = Search{}
		return step
	}

	if v.Needs != nil && (len(v.Needs.Sites) > 0 || v.Needs.Guests) {
		s.flooded = true // ask all nodes, because the tables of free slots omit guests and the site of each pilot
	}
	if s.flooded {
		step.Flood = true
		return step
	}

	if now < s.deadline {
		return Step{Until: s.deadline}
	}
	if v.NeedsTables && !s.found && !s.finding {
		s.finding = true
		s.deadline = now.Add(findTimeout)
		return Step{Find: true, Until: s.deadline}
	}

	step.Distrusted = s.endRound(now, v)
	if v.shouldFlood(want) || s.rounds >= maxRounds || !s.ask(now, want, v, &step) {
		s.flooded = true
		step.Flood = true
	}
	return step
}

// Found records that this node's hub has sent the requested tables of free slots (see Step.Find), so the
// search can continue.
func (s *Search) Found() {
	if s.finding {
		s.found = true
		s.finding = false
		s.deadline = 0
	}
}

// Claimed records that pilots of a hub have offered slots for a number of workers.
func (s *Search) Claimed(hub wire.NodeID, workers int) {
	for i := range s.requests {
		if s.requests[i].hub == hub {
			s.requests[i].claimed += workers
		}
	}
}

// endRound ends a round of asking hubs for slots. It distrusts, for a while, each hub that supplied less
// than half of the requested workers but still reports room for the rest. It returns the hubs that are
// distrusted for the first time.
func (s *Search) endRound(now mono.Instant, v View) []wire.NodeID {
	var distrusted []wire.NodeID
	for _, a := range s.requests {
		t := v.Tables.Get(a.hub)
		switch {
		case a.claimed >= a.workers:
			v.Tables.trust(a.hub)
		case 2*a.claimed < a.workers && t != nil && Fit(t, v.Needs) >= a.workers-a.claimed:
			if v.Tables.Distrust(now, a.hub) {
				distrusted = append(distrusted, a.hub)
			}
		}
	}
	s.requests = nil
	return distrusted
}

// ask fills in step with requests to hubs that are close together and report enough free slots for want
// workers. It returns false if the hubs report too few.
func (s *Search) ask(now mono.Instant, want int, v View, step *Step) bool {
	places := v.Tables.Places(now, v.Needs)
	freeWorkers := 0
	for i := range places {
		if v.Reachable != nil && !v.Reachable(places[i].Hub) {
			places[i].Workers = 0
		}
		if v.Links != nil {
			places[i].Links = v.Links(places[i].Hub)
		}
		freeWorkers += places[i].Workers
	}

	if freeWorkers < want {
		return false
	}

	spare := min(freeWorkers-want, (want+workersPerSpare-1)/workersPerSpare)
	if want < workersPerSpare/2 {
		spare = 0 // ask for no spare slots: a missing slot costs only one more round, which is a short delay for a small job
	}
	counts := Choose(places, v.Existing, want+spare)
	if counts == nil {
		return false
	}

	s.rounds++
	maxRTT := time.Duration(0)
	for i, n := range counts {
		if n > 0 {
			s.requests = append(s.requests, hubRequest{hub: places[i].Hub, workers: n})
			step.To = append(step.To, wire.Ask{Node: places[i].Hub, Workers: uint32(n)})
			maxRTT = max(maxRTT, Between(&v.From, &places[i]))
		}
	}

	s.deadline = now.Add(roundTimeout).Add(min(2*maxRTT, 2*unknownRTT))
	step.Spare = spare
	step.Until = s.deadline
	return true
}
