package wire

import "time"

// Kinds of the messages with which managers continue a gang.
const (
	KindRanks       Kind = 0xb0
	KindSiteWorkers Kind = 0xb1
)

// MaxManagedRanks is the size of the largest gang that can have managers. Its [Ranks] fit into one frame.
const MaxManagedRanks = 8000

// Limits of the counters that a primary takes over from other nodes.
const (
	MaxAttempt = 1<<16 - 1
	MaxRound   = 1 << 30
)

// GangTerms is the part of an [Appointment] that only a gang has.
type GangTerms struct {
	Min       uint32        `cbor:"1,keyasint"` // workers needed before any is started
	OnFailure string        `cbor:"2,keyasint"` // the policy for lost workers
	Wait      time.Duration `cbor:"3,keyasint"` // how long slots are held while there are too few

	// Leaders has the first manager of each site, in the order of succession. Pilots follow after them.
	Leaders []NodeID `cbor:"4,keyasint"`
	// MayStart allows the managers to start the job. Of the groups of sites that reach each other, at most one may.
	MayStart bool `cbor:"5,keyasint,omitempty"`
}

func (t *GangTerms) validate() error {
	if t.Min == 0 || t.Min > MaxManagedRanks || len(t.Leaders) > MaxMandateSites {
		return invalidf("appointment for a gang is out of range: %d workers, %d managers", t.Min, len(t.Leaders))
	}
	return firstError(checkText("failure policy", t.OnFailure, 16), checkTime("time to hold slots", t.Wait))
}

// A Generation identifies the workers of a gang that belong together. A primary takes over only the workers of one
// generation, so a job never consists of parts of two runs. It is zero for a job that cannot have managers.
type Generation struct {
	Start uint32 `cbor:"1,keyasint,omitempty"` // number of times that the gang was started while it had no workers
	By    NodeID `cbor:"2,keyasint,omitzero"`  // the primary that made the latest of those starts

	// Round counts the times that a launcher has granted workers. A manager's workers are obsolete if the launcher
	// has granted others in the meantime.
	Round uint32 `cbor:"3,keyasint,omitempty"`

	Network  Network `cbor:"4,keyasint,omitempty"` // the workers' network
	OnlySite string  `cbor:"5,keyasint,omitempty"` // the site to which that network is limited; empty means none
}

func (g *Generation) validate() error {
	known := g.Network == "" || g.Network == NetworkHost || g.Network == NetworkJob
	if !known || g.Start > MaxAttempt || g.Round > MaxRound {
		return invalidf("generation %d of round %d with network %.64q is out of range", g.Start, g.Round, g.Network)
	}
	return checkText("site", g.OnlySite, MaxName)
}

// An Origin describes how a worker of a gang was granted. Its pilot reports that to each new primary.
type Origin struct {
	Generation Generation `cbor:"1,keyasint,omitzero"`
	From       From       `cbor:"2,keyasint,omitzero"`
	Claim      uint64     `cbor:"3,keyasint,omitempty"` // Seq of the [Claim] in whose slots the worker has started
}

func (o *Origin) validate() error {
	return firstError(o.Generation.validate(), checkTime("used wall time", o.From.Used))
}

// Ranks is the state of a gang. The primary sends it to the managers that could succeed it, after each change and
// with each [Appointment].
type Ranks struct {
	Job        JobID      `cbor:"1,keyasint"`
	Generation Generation `cbor:"2,keyasint,omitzero"`
	Ranks      []Rank     `cbor:"3,keyasint"`
	Nodes      []RankNode `cbor:"4,keyasint,omitempty"`
}

// A Rank is the state of one rank in [Ranks].
type Rank struct {
	_ struct{} `cbor:",toarray"`

	Attempt uint16 // number of the newest attempt; 0 if there was none
	State   RankState
	Node    uint16 // for RankLive: the attempt's pilot or hub, as an index in Ranks.Nodes
	Retries uint16 // attempts in which the program has failed
}

// A RankState is the state of a [Rank].
type RankState uint8

// The states of a rank.
const (
	RankOpen    RankState = iota // the rank needs an attempt
	RankLive                     // an attempt runs, or its results wait for the launcher
	RankResumed                  // like RankLive, and the attempt has continued from saved files
	RankSaved                    // like RankOpen, and the next attempt must continue from saved files
	RankDone                     // the launcher has the results
	RankEnded                    // the rank gets no further attempt, and has no results
)

// A RankNode is a node in [Ranks].
type RankNode struct {
	_ struct{} `cbor:",toarray"`

	ID   NodeID
	Site uint8 // 1 + the index of the node's site in the [Mandate]; 0 for any other site
}

// Kind implements [Message].
func (*Ranks) Kind() Kind { return KindRanks }

// Validate implements [Message].
func (ranks *Ranks) Validate() error {
	if len(ranks.Ranks) > MaxManagedRanks || len(ranks.Nodes) > len(ranks.Ranks) {
		return invalidf("state of a gang is too large: %d ranks on %d nodes", len(ranks.Ranks), len(ranks.Nodes))
	}
	for i, r := range ranks.Ranks {
		live := r.State == RankLive || r.State == RankResumed
		if r.State > RankEnded || (live && int(r.Node) >= len(ranks.Nodes)) {
			return invalidf("rank %d has an invalid state or node", i)
		}
	}
	return ranks.Generation.validate()
}

// SiteWorkers enforces a site's [SiteLimit] while a manager of another site grants the workers. A pilot sends its
// hub the number of its workers. If the site has too many, the hub answers with the number that the pilot may keep.
type SiteWorkers struct {
	Job     JobID  `cbor:"1,keyasint"`
	Workers uint32 `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*SiteWorkers) Kind() Kind { return KindSiteWorkers }

// Validate implements [Message].
func (w *SiteWorkers) Validate() error {
	if w.Workers > MaxSlots {
		return invalidf("number of a pilot's workers is out of range: %d", w.Workers)
	}
	return nil
}
