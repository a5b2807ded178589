package wire

import "time"

// Kinds of the messages on a [StreamStay].
const (
	KindStay   Kind = 0x1d
	KindStayed Kind = 0x1e
)

// Stay asks the node that has a [Bundle] to keep its results on a host for a lease, because home
// cannot take them. A pilot in a queue passes it on to its hub, which fetches them.
type Stay struct {
	Job     JobID         `cbor:"1,keyasint"`
	Primary NodeID        `cbor:"2,keyasint"`
	Lease   time.Duration `cbor:"3,keyasint"`
	Bundle  uint64        `cbor:"4,keyasint"`
	Root    Digest        `cbor:"5,keyasint,omitzero"`  // of the bundle
	Times   Digest        `cbor:"6,keyasint,omitzero"`  // of the bundle
	Tasks   []TaskNumber  `cbor:"7,keyasint"`           // those of the bundle that count
	Room    int64         `cbor:"8,keyasint,omitempty"` // bytes that the files take; a pilot tells its hub
}

// TaskNumber gives the number by which the user knows a task.
type TaskNumber struct {
	Index  uint32 `cbor:"1,keyasint,omitempty"`
	Number uint32 `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Stay) Kind() Kind { return KindStay }

// Validate implements [Message].
func (m *Stay) Validate() error {
	if m.Primary.IsZero() || m.Lease <= 0 || m.Room < 0 || len(m.Tasks) == 0 || len(m.Tasks) > MaxEnded {
		return invalidf("%d tasks of %d bytes are to stay for %v", len(m.Tasks), m.Room, m.Lease)
	}
	return checkTime("lease", m.Lease)
}

// Stayed answers a [Stay].
type Stayed struct {
	Place string `cbor:"1,keyasint,omitempty"` // has a directory for each task
	AtHub bool   `cbor:"2,keyasint,omitempty"` // it is on the host of the site's hub
	Host  string `cbor:"3,keyasint,omitempty"` // the name of its host
	Error string `cbor:"4,keyasint,omitempty"` // why there is no place
}

// Kind implements [Message].
func (*Stayed) Kind() Kind { return KindStayed }

// Validate implements [Message].
func (m *Stayed) Validate() error {
	return firstError(checkText("place", m.Place, MaxReason), checkText("host", m.Host, MaxReason), checkText("error", m.Error, MaxReason))
}
