package wire

import (
	"encoding/binary"
	"slices"
	"time"
)

// Kinds of the messages by which the management of a sweep passes from one node to another.
const (
	KindAppointment Kind = 0x68
	KindRejoin      Kind = 0x69
	KindRejoined    Kind = 0x6a
)

// StreamManagerFiles asks a launcher for the files that a hub will need to manage a job while the
// launcher is away; see package pilot/hub.
const StreamManagerFiles StreamKind = 45

// Limits of the messages by which the management of a sweep passes from one node to another.
const (
	MaxManagers = 3        // nodes of one site that may take over a job
	MaxTaskSet  = 48 << 10 // bytes in an encoded [TaskSet]
	MinBeat     = 100 * time.Millisecond

	MaxAssignees = 64 // pilots in [Appointment].Assignees
)

// An Appointment makes a node a standby manager of a job. It has the mandate, and everything else that the node
// needs to be the primary while the launcher is away. The launcher repeats it. For a sweep it has the site's current
// share of the tasks (the partition). For a gang it is followed by [Ranks].
type Appointment struct {
	Mandate     Mandate       `cbor:"1,keyasint"`
	Program     Program       `cbor:"2,keyasint"`
	Needs       Requirements  `cbor:"3,keyasint"`
	Lease       time.Duration `cbor:"4,keyasint"` // how long the job lives without a message from its primary
	WorkerLease time.Duration `cbor:"5,keyasint"` // how long the site's workers keep running without contact
	Beat        time.Duration `cbor:"6,keyasint"` // time within which the job's primary repeats its [Advert]
	Tasks       uint32        `cbor:"7,keyasint"` // number of tasks in the whole sweep
	Partition   TaskSet       `cbor:"8,keyasint,omitempty"`
	Inputs      bool          `cbor:"9,keyasint,omitempty"` // tasks have their own input files
	Retries     uint32        `cbor:"10,keyasint,omitempty"`
	MaxFails    uint32        `cbor:"11,keyasint,omitempty"`
	Queue       bool          `cbor:"12,keyasint,omitempty"` // pilots may join the job later, so the hub must cache the job's files
	Later       bool          `cbor:"13,keyasint,omitempty"` // the hub must not cache the files yet, and so the site is not ready
	Place       uint8         `cbor:"14,keyasint"`           // the node's position in the order of succession, from 1
	Gang        *GangTerms    `cbor:"15,keyasint,omitempty"` // nil for a sweep
	Sole        bool          `cbor:"16,keyasint,omitempty"` // no idle pilots are kept for later jobs of the session

	Assigned TaskSet   `cbor:"41,keyasint,omitempty"` // the tasks in Partition that pilots have; it may be incomplete
	Partners []Partner `cbor:"40,keyasint,omitempty"` // the other sites with which the manager may exchange tasks

	// Assignees lists all pilots that have tasks in Assigned. It is empty if they are unknown, or too many.
	Assignees []NodeID `cbor:"42,keyasint,omitempty"`

	// Revision is 0 until the user changes the limits of a running sweep, and grows with each change. The manager
	// confirms it with [Appointed].
	Revision uint32 `cbor:"43,keyasint,omitempty"`
	// Dropped is set if the user has dropped the site. Its manager lets the running tasks finish, and starts no worker.
	Dropped bool `cbor:"44,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Appointment) Kind() Kind { return KindAppointment }

// Validate implements [Message].
func (a *Appointment) Validate() error {
	validKind := (a.Tasks == 0) == (a.Gang != nil)
	inRange := a.Place != 0 && a.Beat >= MinBeat && a.Tasks <= MaxTasks
	if !inRange || !validKind {
		return invalidf("appointment for %d tasks with heartbeat interval %v at place %d is out of range", a.Tasks, a.Beat, a.Place)
	}
	if len(a.Assignees) > MaxAssignees {
		return invalidf("appointment lists %d pilots with tasks", len(a.Assignees))
	}
	if a.Gang != nil {
		if err := a.Gang.validate(); err != nil {
			return err
		}
	}
	return firstError(a.Mandate.validate(), a.Program.Validate(), a.Needs.Validate(), a.Partition.validate(), a.Assigned.validate(), checkPartners(a.Partners),
		checkTime("lease", a.Lease), checkTime("lease", a.WorkerLease), checkTime("heartbeat interval", a.Beat))
}

// KindAppointed is the kind of [Appointed].
const KindAppointed Kind = 0xbf

// Appointed tells a launcher that a standby manager has an [Appointment] with the given revision.
type Appointed struct {
	Job      JobID  `cbor:"1,keyasint"`
	Revision uint32 `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Appointed) Kind() Kind { return KindAppointed }

// Validate implements [Message].
func (*Appointed) Validate() error { return nil }

// Rejoin reports a node's state in a sweep to the node that has taken over the sweep's management. The
// node repeats it until [Rejoined] arrives, and then reports again all task results that have not reached
// the launcher.
type Rejoin struct {
	Job       JobID       `cbor:"1,keyasint"`
	Life      uint64      `cbor:"2,keyasint"`           // the pilot's new restart counter for the job (see [TaskReport].Life); its numbering of task results continues
	Claim     uint64      `cbor:"3,keyasint,omitempty"` // lowest number of the pilot's claims that were granted workers
	Workers   uint32      `cbor:"4,keyasint,omitempty"`
	Delivered uint64      `cbor:"5,keyasint,omitempty"` // all groups of task results ([Bundle]) up to this number have reached the launcher
	Last      uint64      `cbor:"6,keyasint,omitempty"` // number of the newest [Bundle] of task results
	Held      []HeldTasks `cbor:"7,keyasint,omitempty"` // the tasks that the pilot is running, followed by those that wait to start
	Done      TaskSet     `cbor:"8,keyasint,omitempty"` // the latest tasks whose results reached the launcher
	Lifetime  Lifetime    `cbor:"9,keyasint,omitzero"`
	Unranked  uint32      `cbor:"10,keyasint,omitempty"` // the further workers, which exit after their current tasks
}

// HeldTasks is a range of tasks for which a pilot has not yet reported results.
type HeldTasks struct {
	Tasks   Range  `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Rejoin) Kind() Kind { return KindRejoin }

// Validate implements [Message].
func (r *Rejoin) Validate() error {
	tooLarge := max(r.Workers, r.Unranked) > MaxSlots || len(r.Held) > MaxTaskRanges
	if r.Life == 0 || r.Delivered > r.Last || tooLarge {
		return invalidf("pilot's report to a sweep's new primary is out of range: restart counter %d, %d workers, %d of %d result groups delivered, %d task ranges", r.Life, r.Workers, r.Delivered, r.Last, len(r.Held))
	}

	tasks := 0
	for _, h := range r.Held {
		if err := CheckRanges([]Range{h.Tasks}); err != nil {
			return err
		}
		tasks += int(h.Tasks.Count)
		if tasks > 2*MaxTasks || h.Attempt == 0 {
			return invalidf("pilot's report to a sweep's new primary has invalid attempt %d or too many tasks (%d)", h.Attempt, tasks)
		}
	}
	return firstError(r.Done.validate(), r.Lifetime.validate())
}

// Rejoined answers a [Rejoin] with new ranks for the pilot's workers. Workers that get no rank are
// stopped.
type Rejoined struct {
	Job     JobID     `cbor:"1,keyasint"`
	Life    uint64    `cbor:"2,keyasint"`
	Term    uint32    `cbor:"3,keyasint"` // the pilot's new generation number for task assignments; see [Tasks].Term
	Workers []Attempt `cbor:"4,keyasint,omitempty"`

	AfterTask bool `cbor:"5,keyasint,omitempty"` // the workers that get no rank first finish their tasks
}

// Kind implements [Message].
func (*Rejoined) Kind() Kind { return KindRejoined }

// Validate implements [Message].
func (r *Rejoined) Validate() error {
	if r.Life == 0 || r.Term == 0 {
		return invalidf("answer from a sweep's new primary has invalid restart counter %d or assignment generation %d", r.Life, r.Term)
	}
	return checkAttempts(r.Workers)
}

// KindSiteTasks is the kind of [SiteTasks].
const KindSiteTasks Kind = 0xb7

// SiteTasks tells a launcher that has returned which tasks of a sweep the site's pilots have got from the sending hub.
// Those pilots may be silent, and unable to say so themselves. For a gang it has only the field Finished.
type SiteTasks struct {
	Job   JobID   `cbor:"1,keyasint"`
	Tasks TaskSet `cbor:"2,keyasint,omitempty"`
	Share TaskSet `cbor:"3,keyasint,omitempty"` // for a new launcher: the partition in the hub's [Appointment]

	Finished TaskSet `cbor:"4,keyasint,omitempty"` // the tasks or ranks that have succeeded, and whose results wait for the launcher
}

// Kind implements [Message].
func (*SiteTasks) Kind() Kind { return KindSiteTasks }

// Validate implements [Message].
func (t *SiteTasks) Validate() error {
	return firstError(t.Tasks.validate(), t.Share.validate(), t.Finished.validate())
}

// KindDelivered is the kind of [Delivered].
const KindDelivered Kind = 0xbd

// Delivered tells the first manager of a site which results the launcher has just downloaded. It corrects the latest
// [Appointment] and [Ranks], in which that work is still unfinished.
type Delivered struct {
	Job  JobID   `cbor:"1,keyasint"`
	Done TaskSet `cbor:"2,keyasint,omitempty"` // the tasks of a sweep, or the ranks of a gang
}

// Kind implements [Message].
func (*Delivered) Kind() Kind { return KindDelivered }

// Validate implements [Message].
func (d *Delivered) Validate() error { return d.Done.validate() }

// KindResultsLost is the kind of [ResultsLost].
const KindResultsLost Kind = 0xbe

// ResultsLost tells a launcher that has returned how many finished tasks or workers must run again, because the sending
// manager has seen the loss of their results.
type ResultsLost struct {
	Job    JobID  `cbor:"1,keyasint"`
	Site   string `cbor:"2,keyasint,omitempty"` // the site that had the results
	Count  uint32 `cbor:"3,keyasint"`
	Reason Reason `cbor:"4,keyasint,omitzero"` // why the node that had the results is gone
}

// Kind implements [Message].
func (*ResultsLost) Kind() Kind { return KindResultsLost }

// Validate implements [Message].
func (l *ResultsLost) Validate() error {
	return firstError(checkText("site", l.Site, MaxName), l.Reason.Validate())
}

// A TaskSet is a compact encoding of ascending task ranges. Each range is two varints: the gap before it
// and its length.
type TaskSet []byte

// TaskSetOf packs ranges. It leaves out the last ones if they exceed [MaxTaskSet].
func TaskSetOf(list []Range) (s TaskSet) {
	next := uint32(0)
	for _, r := range list {
		more := binary.AppendUvarint(binary.AppendUvarint(s, uint64(r.First-next)), uint64(r.Count))
		if len(more) > MaxTaskSet {
			break
		}
		s = more
		next = r.First + r.Count
	}
	return s
}

// Ranges unpacks the set, up to the first range that is not valid.
func (s TaskSet) Ranges() (list []Range) {
	for next := uint64(0); len(s) > 0; {
		gap, n := binary.Uvarint(s)
		count, k := binary.Uvarint(s[max(n, 0):])
		decoded := n > 0 && k > 0
		if !decoded || count == 0 || max(gap, count, next+gap+count) > MaxTasks {
			break
		}
		list = append(list, Range{uint32(next + gap), uint32(count)})
		s = s[n+k:]
		next = next + gap + count
	}
	return list
}

func (s TaskSet) validate() error {
	if len(s) > MaxTaskSet || !slices.Equal(s, TaskSetOf(s.Ranges())) {
		return invalidf("task set of %d bytes is too large or malformed", len(s))
	}
	return nil
}
