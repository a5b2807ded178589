package wire

// Kinds of the pool protocol, spoken between a job's primary and its pilots.
const (
	KindPoolRequests Kind = 0x90
	KindPoolEvents   Kind = 0x91
)

// Limits of the pool protocol.
const (
	MaxPoolName       = 128  // bytes in the name of an election or a signal
	MaxPoolData       = 1024 // bytes that a member attaches to an event
	MaxPoolRecipients = 64   // of a signal that is not for all
	MaxPoolRequests   = 64   // in one message
	MaxPoolEvents     = 1024 // in one message
)

// PoolKind says what happens in a pool.
type PoolKind uint8

// What happens in a pool.
const (
	PoolJoined PoolKind = iota + 1
	PoolLeft
	PoolDied
	PoolMaybeDead
	PoolAlive
	PoolElected
	PoolSignal
	PoolClosed
	PoolTerminated
)

// String returns the name that programs see.
func (k PoolKind) String() string {
	if k < PoolJoined || k > PoolTerminated {
		return "invalid"
	}
	return [...]string{"joined", "left", "died", "maybe-dead", "alive", "elected", "signal", "closed", "terminated"}[k-1]
}

// PoolEvent is an event of a pool or, as a request, the event that Member asks for.
type PoolEvent struct {
	Kind   PoolKind  `cbor:"1,keyasint"`
	Member Attempt   `cbor:"2,keyasint"`
	Name   string    `cbor:"3,keyasint,omitempty"` // of an election or a signal
	Data   string    `cbor:"4,keyasint,omitempty"`
	To     []Attempt `cbor:"5,keyasint,omitempty"` // the recipients of a signal, or whom a request suspects
	Site   string    `cbor:"6,keyasint,omitempty"` // of a member that joins
	Host   string    `cbor:"7,keyasint,omitempty"` // by which the others reach it
	Closed bool      `cbor:"8,keyasint,omitempty"` // it wants a closed world
}

// Validate reports the first field that is out of its limits.
func (e *PoolEvent) Validate() error {
	if e.Kind < PoolJoined || e.Kind > PoolTerminated || len(e.To) > MaxPoolRecipients {
		return invalidf("pool event %s for %d members", e.Kind, len(e.To))
	}
	return firstError(checkText("name", e.Name, MaxPoolName), checkText("data", e.Data, MaxPoolData),
		checkText("site", e.Site, MaxName), checkText("host", e.Host, MaxName))
}

func checkPoolEvents(list []PoolEvent, most int) error {
	if len(list) > most {
		return invalidf("%d pool events", len(list))
	}
	for i := range list {
		if err := list[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}

// PoolRequests carries a batch of requests from a pilot to the primary. Without requests it is an
// acknowledgement, or a sign of life.
type PoolRequests struct {
	Job      JobID       `cbor:"1,keyasint"`
	Life     uint64      `cbor:"2,keyasint,omitempty"` // grows when the pilot has forgotten the job and begins again
	Have     uint64      `cbor:"3,keyasint,omitempty"` // events that the pilot has
	Batch    uint64      `cbor:"4,keyasint,omitempty"` // from 1 on
	Requests []PoolEvent `cbor:"5,keyasint,omitempty"`
}

// Kind implements [Message].
func (*PoolRequests) Kind() Kind { return KindPoolRequests }

// Validate implements [Message].
func (m *PoolRequests) Validate() error { return checkPoolEvents(m.Requests, MaxPoolRequests) }

// PoolAnswer names the event that answers a request, or says why the request is refused.
type PoolAnswer struct {
	Event   uint64 `cbor:"1,keyasint,omitempty"`
	Refusal string `cbor:"2,keyasint,omitempty"`
}

// PoolEvents carries events, or the answers to a batch of requests, from the primary to a pilot.
type PoolEvents struct {
	Job     JobID        `cbor:"1,keyasint"`
	Life    uint64       `cbor:"2,keyasint,omitempty"`
	After   uint64       `cbor:"3,keyasint,omitempty"` // the number of the event before these
	Events  []PoolEvent  `cbor:"4,keyasint,omitempty"`
	Batch   uint64       `cbor:"5,keyasint,omitempty"`
	Answers []PoolAnswer `cbor:"6,keyasint,omitempty"`
}

// Kind implements [Message].
func (*PoolEvents) Kind() Kind { return KindPoolEvents }

// Validate implements [Message].
func (m *PoolEvents) Validate() error {
	if len(m.Answers) > MaxPoolRequests {
		return invalidf("%d answers", len(m.Answers))
	}
	for _, a := range m.Answers {
		if (a.Event == 0) == (a.Refusal == "") {
			return invalidf("an answer needs either an event or a refusal")
		}
		if err := checkText("refusal", a.Refusal, MaxReason); err != nil {
			return err
		}
	}
	return checkPoolEvents(m.Events, MaxPoolEvents)
}
