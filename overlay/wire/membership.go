package wire

// Kinds of the messages between a job's primary and its pilots, which inform the job's programs of joining and
// leaving workers, elections and signals.
const (
	KindMembershipRequests Kind = 0x90
	KindMembershipEvents   Kind = 0x91
)

// Limits of the membership protocol.
const (
	MaxMembershipName       = 128  // bytes in the name of an election or a signal
	MaxMembershipData       = 1024 // bytes that a member attaches to an event
	MaxMembershipRecipients = 64   // recipients of a signal that is not a broadcast
	MaxMembershipRequests   = 64   // requests in one message
	MaxMembershipEvents     = 1024 // events in one message
)

// MembershipKind is the type of a membership event.
type MembershipKind uint8

// The types of membership events.
const (
	MemberJoined MembershipKind = iota + 1
	MemberLeft
	MemberDied
	MemberMaybeDead
	MemberAlive
	MemberElected
	MemberSignal
	MembershipClosed
	MembershipTerminated
)

// String returns the name of the event type, such as "joined", as a job's programs receive it in JSON
// events.
func (k MembershipKind) String() string {
	if k < MemberJoined || k > MembershipTerminated {
		return "invalid"
	}
	return [...]string{"joined", "left", "died", "maybe-dead", "alive", "elected", "signal", "closed", "terminated"}[k-1]
}

// MembershipEvent is a change in the set of a job's workers, an election or a signal. In a request it is
// the change that the worker in the Member field asks for.
type MembershipEvent struct {
	Kind   MembershipKind `cbor:"1,keyasint"`
	Member Attempt        `cbor:"2,keyasint"`
	Name   string         `cbor:"3,keyasint,omitempty"` // name of an election or a signal
	Data   string         `cbor:"4,keyasint,omitempty"`
	To     []Attempt      `cbor:"5,keyasint,omitempty"` // the recipients of a signal, or the members that a request suspects
	Site   string         `cbor:"6,keyasint,omitempty"` // site of a joining member
	Host   string         `cbor:"7,keyasint,omitempty"` // host name at which other members reach the joining member
	Closed bool           `cbor:"8,keyasint,omitempty"` // the joining member requests a closed world: a fixed set of workers that no others can join later

	// Serial numbers the requests of a pilot, from 1. A request that is repeated after a change of the
	// primary keeps its number, and a candidacy that was answered before has none. An event has a Serial
	// only if repeating its request would cause a second event; By is then the member that asked.
	Serial uint64  `cbor:"9,keyasint,omitempty"`
	By     Attempt `cbor:"10,keyasint,omitzero"`

	// Pilot holds the first two bytes of the ID of a joining member's pilot. A new primary that has missed a
	// worker may grant the same attempt again, and this field tells the two workers apart.
	Pilot uint16 `cbor:"11,keyasint,omitempty"`
}

// Validate reports the first field that is out of its limits.
func (e *MembershipEvent) Validate() error {
	if e.Kind < MemberJoined || e.Kind > MembershipTerminated || len(e.To) > MaxMembershipRecipients {
		return invalidf("membership event has an invalid kind (%s) or too many recipients (%d)", e.Kind, len(e.To))
	}
	return firstError(checkText("name", e.Name, MaxMembershipName), checkText("data", e.Data, MaxMembershipData),
		checkText("site", e.Site, MaxName), checkText("host", e.Host, MaxName))
}

func checkMembershipEvents(list []MembershipEvent, limit int) error {
	if len(list) > limit {
		return invalidf("too many membership events: %d", len(list))
	}
	for i := range list {
		if err := list[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}

// A MembershipHash identifies the events of a log up to some number. The hash of no events is zero.
type MembershipHash [16]byte

// MembershipRequests carries a batch of requests from a pilot to the job's primary, or a part of the
// pilot's log. Without either it is an acknowledgement or a heartbeat.
type MembershipRequests struct {
	Job      JobID             `cbor:"1,keyasint"`
	Life     uint64            `cbor:"2,keyasint,omitempty"` // increases when the pilot has forgotten the job and starts again
	Have     uint64            `cbor:"3,keyasint,omitempty"` // number of events that the pilot has received
	Batch    uint64            `cbor:"4,keyasint,omitempty"` // batch number, starting at 1
	Requests []MembershipEvent `cbor:"5,keyasint,omitempty"`
	Term     uint64            `cbor:"6,keyasint,omitempty"` // the newest term that the pilot has seen from this primary
	Hash     MembershipHash    `cbor:"7,keyasint,omitzero"`  // of the events that the pilot has received

	// Log answers [MembershipEvents].Fetch. First is the number of its first event.
	Log   []MembershipEvent `cbor:"8,keyasint,omitempty"`
	First uint64            `cbor:"9,keyasint,omitempty"`
}

// Kind implements [Message].
func (*MembershipRequests) Kind() Kind { return KindMembershipRequests }

// Validate implements [Message].
func (m *MembershipRequests) Validate() error {
	return firstError(checkMembershipEvents(m.Requests, MaxMembershipRequests), checkMembershipEvents(m.Log, MaxMembershipEvents))
}

// A MembershipRefusal is the reason why a request is refused. Zero means that it is not.
type MembershipRefusal uint8

// The reasons why a membership request is refused.
const (
	RefusedNotJoined    MembershipRefusal = iota + 1 // the worker has not joined
	RefusedEnded                                     // the worker has left, or was declared dead
	RefusedClosed                                    // the job's group of workers is closed to new members
	RefusedOtherWorld                                // the joining worker and the members disagree on whether the set of workers is fixed (a closed world)
	RefusedTerminated                                // the membership has terminated
	RefusedNoSuchMember                              // the request names a worker that is not a member
	RefusedFull                                      // the job has reached its size limit for signals, candidacies and suspicions
	RefusedNotRequest                                // members cannot request this kind of event
)

// MembershipAnswer gives the number of the event that answers a request, or the reason why the request is
// refused.
type MembershipAnswer struct {
	Event   uint64            `cbor:"1,keyasint,omitempty"`
	Refusal MembershipRefusal `cbor:"2,keyasint,omitempty"`
}

// MembershipEvents carries events, or the answers to a batch of requests, from a job's primary to a
// pilot. Without either it announces the term.
type MembershipEvents struct {
	Job     JobID              `cbor:"1,keyasint"`
	Life    uint64             `cbor:"2,keyasint,omitempty"`
	After   uint64             `cbor:"3,keyasint,omitempty"` // number of the event that precedes the first one in this message
	Events  []MembershipEvent  `cbor:"4,keyasint,omitempty"`
	Batch   uint64             `cbor:"5,keyasint,omitempty"`
	Answers []MembershipAnswer `cbor:"6,keyasint,omitempty"`

	Term     uint64         `cbor:"7,keyasint,omitempty"`  // increases each time that this primary recovers the log; 0 if it never has
	Base     MembershipHash `cbor:"8,keyasint,omitzero"`   // of the log before Events
	Hash     MembershipHash `cbor:"9,keyasint,omitzero"`   // of the log including Events
	Last     uint64         `cbor:"10,keyasint,omitempty"` // the refusals in Answers depend on the events up to this number
	Fetch    uint64         `cbor:"11,keyasint,omitempty"` // asks for the pilot's log, starting with the event of this number
	Diverged bool           `cbor:"12,keyasint,omitempty"` // the pilot has events that the log lacks, and must drop the job
}

// Kind implements [Message].
func (*MembershipEvents) Kind() Kind { return KindMembershipEvents }

// Validate implements [Message].
func (m *MembershipEvents) Validate() error {
	if len(m.Answers) > MaxMembershipRequests {
		return invalidf("too many membership answers: %d", len(m.Answers))
	}
	for _, a := range m.Answers {
		if (a.Event == 0) == (a.Refusal == 0) {
			return invalidf("membership answer must have either an event or a refusal")
		}
		if a.Refusal > RefusedNotRequest {
			return invalidf("unknown membership refusal %d", a.Refusal)
		}
	}
	return checkMembershipEvents(m.Events, MaxMembershipEvents)
}
