package wire

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Kinds of the messages between a job's primary and the pilots. Every node forwards Advert and Closed.
const (
	KindAdvert  Kind = 0x10
	KindClaim   Kind = 0x11
	KindHold    Kind = 0x12
	KindGrant   Kind = 0x13
	KindRefuse  Kind = 0x14
	KindRelease Kind = 0x15
	KindReport  Kind = 0x16
	KindAck     Kind = 0x17
	KindStop    Kind = 0x18
	KindClosed  Kind = 0x19
	KindRenew   Kind = 0x1a
)

// Limits of the job protocol.
const (
	MaxRanks        = 1 << 20   // workers of a job
	MaxWorkers      = 64        // workers in one message
	MaxArgs         = 4096      // arguments, and environment variables, of a program
	MaxText         = 128 << 10 // bytes in one argument or variable
	MaxProgram      = 160 << 10 // total bytes in all strings of a program
	MaxHolders      = 64        // nodes listed as sources of a job's files
	MaxOutputs      = 64        // output globs
	MaxWarnings     = 16        // warnings about one attempt
	MaxWarningBytes = 2 << 10   // total bytes in the warnings about one attempt
	MaxPlatform     = 8         // platforms in requirements
	MaxAsks         = 128       // hubs or pilots that one advert can be addressed to
)

// Requirements lists the resources that each worker of a job needs.
type Requirements struct {
	Cores     uint32   `cbor:"1,keyasint,omitempty"` // 0 means the cores of one slot
	Memory    int64    `cbor:"2,keyasint,omitempty"` // bytes; 0 means the memory of one slot
	Disk      int64    `cbor:"3,keyasint,omitempty"` // bytes of scratch
	GPUs      uint32   `cbor:"4,keyasint,omitempty"`
	Platforms []string `cbor:"5,keyasint,omitempty"` // such as "linux/amd64"; none means any
	Runtime   string   `cbor:"6,keyasint,omitempty"` // kind of runtime; advisory: a pilot known to lack it offers no slots
	// Walltime is how long a worker may run. A pilot that exits sooner offers no slots. 0 means unknown.
	Walltime time.Duration `cbor:"7,keyasint,omitempty"`
	// Exclusive makes a worker take all slots of its pilot.
	Exclusive bool `cbor:"8,keyasint,omitempty"`
	// Sites restricts the workers to the pilots of these sites. Empty means any site.
	Sites []string `cbor:"9,keyasint,omitempty"`
	// Gang is the number of workers that must all have slots before any of them starts. 0 means 1.
	Gang uint32 `cbor:"10,keyasint,omitempty"`
	// Guests lets the workers run at guests too, whatever Sites contains.
	Guests bool `cbor:"11,keyasint,omitempty"`
	// PerGPU is the number of workers that share one GPU. 0 means 1.
	PerGPU uint32 `cbor:"20,keyasint,omitempty"`
}

// MaxPerGPU is the largest number of workers that share one GPU.
const MaxPerGPU = 100

// Limits of [Requirements.Sites]. They are small because a [Welcome] message carries the requirements of
// many jobs and must fit into one frame.
const (
	MaxJobSites     = 16  // site names in one job's requirements
	MaxJobSiteBytes = 176 // bytes of all site names together
)

// AllowsSite reports whether workers may run at the named site.
func (r *Requirements) AllowsSite(name string) bool {
	if IsGuest(name) {
		return r.Guests
	}
	return len(r.Sites) == 0 || slices.Contains(r.Sites, name)
}

// Validate reports the first field that is out of its limits.
func (r *Requirements) Validate() error {
	tooMany := r.Cores > MaxCores || r.GPUs > MaxCores
	invalidSize := r.Memory < 0 || r.Memory > MaxBytes || r.Disk < 0 || r.Disk > MaxBytes
	if tooMany || invalidSize {
		return invalidf("requirements are out of range: %d cores, %d GPUs, %d bytes of memory, %d bytes of disk", r.Cores, r.GPUs, r.Memory, r.Disk)
	}
	if n := len(strings.Join(r.Sites, "")); n > MaxJobSiteBytes {
		return invalidf("site names in the requirements are too long: %d bytes", n)
	}
	if r.PerGPU > MaxPerGPU {
		return invalidf("too many workers share a GPU: %d", r.PerGPU)
	}
	if r.Gang > MaxRanks {
		return invalidf("too many workers must start together: %d", r.Gang)
	}

	return firstError(
		checkList("platforms", r.Platforms, MaxPlatform, MaxName),
		checkList("sites", r.Sites, MaxJobSites, MaxName),
		checkText("runtime", r.Runtime, 64),
		checkTime("wall time", r.Walltime))
}

// Advert announces that a job needs workers.
//
// If the To field is empty, the message is flooded: a node that sees a newer Seq forwards the message and
// stores it for nodes that connect later. Otherwise the message goes only to the listed hubs, and each
// node on the way forwards to each next hop the entries for the hubs behind that hop.
type Advert struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"` // increases when another launcher takes over the job
	Seq     uint64        `cbor:"3,keyasint"` // version of this message; increases with every change
	Primary NodeID        `cbor:"4,keyasint"`
	Order   uint64        `cbor:"5,keyasint"` // Lamport time of submission; the job with the lower value has priority
	Open    uint32        `cbor:"6,keyasint"` // workers needed now; 0 while the job has enough
	Needs   Requirements  `cbor:"7,keyasint"`
	Lease   time.Duration `cbor:"8,keyasint"` // how long the job lives without a message from its primary

	Hubs []NodeID `cbor:"9,keyasint,omitempty"`  // hubs that relay to the job's primary, best first
	To   []Ask    `cbor:"10,keyasint,omitempty"` // recipients; empty means all nodes
	Hops uint8    `cbor:"11,keyasint,omitempty"` // how many more times the message may be forwarded; used only if the To field lists recipients

	Author  *Author  `cbor:"12,keyasint,omitempty"` // signature of the job's primary, see [Advert.AppendSigned]
	Mandate *Mandate `cbor:"13,keyasint,omitempty"` // set if the primary is a manager, and not a launcher

	// Beat is the time within which the primary repeats this message. It is set only for a job that can have managers.
	Beat time.Duration `cbor:"30,keyasint,omitempty"`
	// Place is a manager's position in the order of succession, from 1. It is 0 for a launcher.
	Place uint8 `cbor:"31,keyasint,omitempty"`
	// Running is set by the manager of a gang that may need further workers, although Open may be 0.
	Running bool `cbor:"32,keyasint,omitempty"`
}

// Ask names a recipient of a job's [Advert]: a hub or, after the hub, a pilot.
type Ask struct {
	Node NodeID `cbor:"1,keyasint"`
	// Workers is the number of workers requested from the node. The request applies once, regardless of
	// [Advert].Open. It is at least 1.
	Workers uint32 `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Advert) Kind() Kind { return KindAdvert }

// Validate implements [Message].
func (ad *Advert) Validate() error {
	if ad.Primary.IsZero() || ad.Open > MaxRanks {
		return invalidf("advert for %d workers has no primary or too many workers", ad.Open)
	}
	if (ad.Mandate != nil) != (ad.Place > 0) {
		return invalidf("advert must have both a mandate and a place in the order of succession, or neither")
	}
	if len(ad.To) > MaxAsks || ad.Hops > MaxHops {
		return invalidf("advert has too many recipients (%d) or hops (%d)", len(ad.To), ad.Hops)
	}
	for i := range ad.To {
		if a := &ad.To[i]; a.Node.IsZero() || a.Workers == 0 || a.Workers > MaxRanks {
			return invalidf("advert has an invalid entry for %d workers from node %s", a.Workers, a.Node.Short())
		}
	}
	return firstError(ad.Needs.Validate(), checkTime("lease", ad.Lease), checkTime("heartbeat interval", ad.Beat), checkHubs(ad.Primary, ad.Hubs), ad.Author.validate(), ad.Mandate.validate())
}

// Claim offers a pilot's slots to a job. It is repeated until it is granted, refused or has expired.
// A [Hold] only makes the repetitions rarer.
type Claim struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"`
	Seq     uint64        `cbor:"3,keyasint"`           // number of this claim, unique for the pilot
	Workers uint32        `cbor:"4,keyasint"`           // number of workers that fit in the offered slots
	TTL     time.Duration `cbor:"5,keyasint"`           // how long the slots stay offered
	Hubs    []NodeID      `cbor:"6,keyasint,omitempty"` // hubs that relay to the pilot, best first

	// NoNetwork is the reason why the pilot's host cannot give a job a private network. It is empty if the
	// host can.
	NoNetwork string `cbor:"20,keyasint,omitempty"`
	// LowPriority means that other users occupy the offered slots, so the workers would run at the lowest
	// CPU priority.
	LowPriority bool `cbor:"21,keyasint,omitempty"`

	Lifetime Lifetime `cbor:"22,keyasint,omitzero"`

	// BatchJob is the pilot's [Peer].Job. A claim may arrive before the hub has announced the pilot.
	BatchJob string `cbor:"23,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Claim) Kind() Kind { return KindClaim }

// Validate implements [Message].
func (c *Claim) Validate() error {
	if c.Workers == 0 || c.Workers > MaxSlots {
		return invalidf("number of workers in a pilot's claim is out of range: %d", c.Workers)
	}
	return firstError(
		checkTime("lifetime of a claim", c.TTL),
		checkHubs(NodeID{}, c.Hubs),
		checkText("reason", c.NoNetwork, MaxReason),
		checkText("batch job", c.BatchJob, MaxName),
		c.Lifetime.validate(),
	)
}

// A Lifetime is the time for which a pilot can run workers. The zero value means that no limit is known.
type Lifetime struct {
	Left  time.Duration `cbor:"1,keyasint"` // time until the pilot stops its workers
	Total time.Duration `cbor:"2,keyasint"` // the value of Left when the pilot started
}

func (l Lifetime) validate() error {
	return firstError(checkTime("pilot's remaining time", l.Left), checkTime("pilot's total time", l.Total))
}

// Hold answers a pilot's [Claim] while the job waits for more slots, because its workers must start together. The
// pilot reserves slots for the number of workers in the Workers field until TTL has passed, and frees the other
// offered slots.
type Hold struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"`
	Seq     uint64        `cbor:"3,keyasint"` // Seq of the pilot's [Claim] that this answers
	Workers uint32        `cbor:"4,keyasint"`
	TTL     time.Duration `cbor:"5,keyasint"`
}

// Kind implements [Message].
func (*Hold) Kind() Kind { return KindHold }

// Validate implements [Message].
func (h *Hold) Validate() error {
	if h.Workers == 0 || h.Workers > MaxSlots {
		return invalidf("number of workers in a slot reservation is out of range: %d", h.Workers)
	}
	return checkTime("lifetime of a slot reservation", h.TTL)
}

// Attempt is one start of the worker with a rank.
type Attempt struct {
	Rank    uint32 `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"` // number of this start of the worker, from 1
}

// Compare orders attempts by rank, then by attempt.
func (a Attempt) Compare(b Attempt) int {
	return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.Attempt, b.Attempt))
}

// Key names one start of one worker in a session.
type Key struct {
	Job     JobID
	Rank    uint32
	Attempt uint32
}

// Compare orders keys by job, rank and attempt.
func (k Key) Compare(o Key) int {
	return cmp.Or(k.Job.Compare(o.Job), cmp.Compare(k.Rank, o.Rank), cmp.Compare(k.Attempt, o.Attempt))
}

// Grant assigns workers to the slots that a pilot has offered in a [Claim] message. The job's primary repeats it
// until the pilot lists those workers in a [Report]. The pilot frees any offered slots that are not used.
type Grant struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"`
	Seq     uint64        `cbor:"3,keyasint"` // Seq of the pilot's [Claim] that this answers
	Lease   time.Duration `cbor:"4,keyasint"` // how long the job lives without a message from its primary
	Size    uint32        `cbor:"5,keyasint"` // total number of workers that the job needs
	Workers []Attempt     `cbor:"6,keyasint"` // the workers to start, sorted by rank and attempt
	Program Program       `cbor:"7,keyasint"`
	From    []From        `cbor:"8,keyasint,omitempty"` // resume state of each worker; empty if all start from scratch

	Generation Generation `cbor:"9,keyasint,omitzero"`
}

// From is the saved state from which a worker resumes after its previous attempt was asked to stop.
type From struct {
	Root  Digest        `cbor:"1,keyasint,omitzero"`  // manifest of the previous attempt's changed files, which overwrite the job's files; zero to start from scratch
	Times Digest        `cbor:"2,keyasint,omitzero"`  // digest of the modification times of the files in the manifest Root
	Used  time.Duration `cbor:"3,keyasint,omitempty"` // wall time that the program has already used

	// Retries is the number of earlier attempts in which the program has failed. It is set only if the job can have managers.
	Retries uint32 `cbor:"4,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Grant) Kind() Kind { return KindGrant }

// Validate implements [Message].
func (g *Grant) Validate() error {
	if g.Size > MaxRanks {
		return invalidf("job has too many workers: %d", g.Size)
	}
	if len(g.Workers) == 0 {
		return invalidf("assignment of workers to a pilot lists no workers")
	}
	if len(g.From) != 0 && len(g.From) != len(g.Workers) {
		return invalidf("assignment to a pilot lists %d workers but %d resume states", len(g.Workers), len(g.From))
	}
	for _, f := range g.From {
		if err := checkTime("used wall time", f.Used); err != nil {
			return err
		}
	}
	return firstError(checkAttempts(g.Workers), checkTime("lease", g.Lease), g.Generation.validate(), g.Program.Validate())
}

// Refuse rejects a pilot's [Claim], new or already held, that the job does not need. The pilot frees the slots.
type Refuse struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"`
	Seq     uint64        `cbor:"3,keyasint"`           // Seq of the pilot's [Claim] that is rejected
	Backoff time.Duration `cbor:"4,keyasint,omitempty"` // the pilot must not offer slots to this job again before this time has passed

	// Final, if set, is why the job will never use this pilot again. A pilot that no other job needs then leaves.
	// Such a message may also come without a claim.
	Final Reason `cbor:"5,keyasint,omitzero"`
}

// Kind implements [Message].
func (*Refuse) Kind() Kind { return KindRefuse }

// Validate implements [Message].
func (r *Refuse) Validate() error {
	return firstError(checkTime("backoff", r.Backoff), r.Final.Validate())
}

// Release withdraws a pilot's [Claim] because an older job needs the slots (see the Ask field), the claim has
// expired, or the pilot is leaving. It also answers a [Hold] or [Grant] message for a claim that no longer exists.
type Release struct {
	Job    JobID  `cbor:"1,keyasint"`
	Epoch  uint32 `cbor:"2,keyasint"`
	Seq    uint64 `cbor:"3,keyasint"` // Seq of the [Claim] that is withdrawn
	Reason Reason `cbor:"4,keyasint,omitzero"`
	// All reports that none of the pilot's claims to the job, up to number Seq, still exists or has a worker.
	All bool `cbor:"5,keyasint,omitempty"`
	// Ask means that the pilot only asks to withdraw its claim. It keeps the slots reserved until the job's primary
	// answers with [Refuse], or the request times out. Workers that are assigned to the slots in the meantime (see
	// [Grant]) still start.
	Ask bool `cbor:"6,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Release) Kind() Kind { return KindRelease }

// Validate implements [Message].
func (r *Release) Validate() error { return r.Reason.Validate() }

// Ack acknowledges a pilot's [Report], or a [Renew] or [Closed] from a job's primary.
type Ack struct {
	Job   JobID  `cbor:"1,keyasint"`
	Epoch uint32 `cbor:"2,keyasint"`
	Of    Kind   `cbor:"3,keyasint"` // kind of the acknowledged message
	Seq   uint64 `cbor:"4,keyasint"` // Seq of the acknowledged message
	// Before is set only when a heartbeat (a [Renew] message) is acknowledged. None of the pilot's claims with a
	// number below this value still exists or has a worker.
	Before uint64 `cbor:"5,keyasint,omitempty"`
	// Pending is set with Before if the pilot has changes of its workers that the primary has not acknowledged.
	Pending bool `cbor:"6,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Ack) Kind() Kind { return KindAck }

// Validate implements [Message].
func (a *Ack) Validate() error {
	if a.Of != KindReport && a.Of != KindRenew && a.Of != KindClosed {
		return invalidf("messages of kind %d are not acknowledged", a.Of)
	}
	return nil
}

// Stop asks a pilot to end attempts of workers. The job's primary repeats it until a [Report] shows that the
// attempts are gone or, if Keep is set, that they have exited.
type Stop struct {
	Job     JobID     `cbor:"1,keyasint"`
	Epoch   uint32    `cbor:"2,keyasint"`
	Workers []Attempt `cbor:"3,keyasint"`
	// Keep preserves the stopped workers' output files until they are collected. If it is false, the job
	// no longer needs these attempts: their results were collected, or newer attempts replace them.
	Keep   bool   `cbor:"4,keyasint,omitempty"`
	Now    bool   `cbor:"5,keyasint,omitempty"` // skip the grace period
	Reason Reason `cbor:"6,keyasint,omitzero"`

	// AfterTask lets the workers of a sweep finish their tasks. They lose their ranks, and are reported as gone at once.
	AfterTask bool `cbor:"7,keyasint,omitempty"`
	// Unranked also ends the workers that are finishing their tasks without a rank.
	Unranked bool `cbor:"8,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Stop) Kind() Kind { return KindStop }

// Validate implements [Message].
func (s *Stop) Validate() error {
	if len(s.Workers) == 0 && !s.Unranked {
		return invalidf("stop request lists no workers")
	}
	return firstError(checkAttempts(s.Workers), s.Reason.Validate())
}

// Closed announces that a job has ended. Only its launcher may issue it. It is flooded
// like an [Advert]. A node stores it for a while in place of the job, and sends it in reply to late
// messages for the job. A pilot stops and forgets its workers of the job.
type Closed struct {
	Job     JobID   `cbor:"1,keyasint"`
	Epoch   uint32  `cbor:"2,keyasint"`
	Ack     bool    `cbor:"3,keyasint,omitempty"` // the receiver must acknowledge; set when the job's primary sends the message directly
	Primary NodeID  `cbor:"4,keyasint"`
	Author  *Author `cbor:"5,keyasint,omitempty"` // the signature of the job's primary; see [Closed.AppendSigned]
}

// Kind implements [Message].
func (*Closed) Kind() Kind { return KindClosed }

// Validate implements [Message].
func (closed *Closed) Validate() error {
	if closed.Primary.IsZero() {
		return invalidf("announcement of a job's end names no primary")
	}
	return closed.Author.validate()
}

// Renew is a heartbeat from a job's primary to the pilots that hold slots or run workers for it.
type Renew struct {
	Job   JobID         `cbor:"1,keyasint"`
	Epoch uint32        `cbor:"2,keyasint"`
	Seq   uint64        `cbor:"3,keyasint"`
	Lease time.Duration `cbor:"4,keyasint"` // how long the job lives from now without a further message
}

// Kind implements [Message].
func (*Renew) Kind() Kind { return KindRenew }

// Validate implements [Message].
func (r *Renew) Validate() error { return checkTime("lease", r.Lease) }

func checkAttempts(list []Attempt) error {
	if len(list) > MaxSlots {
		return invalidf("too many attempts: %d", len(list))
	}
	for _, a := range list {
		if a.Attempt == 0 || a.Rank >= MaxRanks {
			return invalidf("attempt %d of rank %d is out of range", a.Attempt, a.Rank)
		}
	}
	if !slices.IsSortedFunc(list, Attempt.Compare) {
		return invalidf("attempts are not sorted")
	}
	return nil
}
