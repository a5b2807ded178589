package wire

import (
	"encoding/binary"
	"math"
	"time"
)

// Limits of a coordinate. The space is just large enough for round-trip times of up to MaxRTT
// milliseconds.
const (
	Dimensions  = 4    // dimensions of a position
	MaxPosition = 2000 // largest distance of a position from the origin along each axis, in milliseconds
	MaxHeight   = 1000 // largest Height of a coordinate, in milliseconds
	MaxRTT      = 3000 // largest round-trip time, in milliseconds
	MinError    = 0.01 // lowest relative error that a node may claim
	MaxError    = 1.5  // relative error of a node without measurements
)

// Coordinate is a node's location in the space of round-trip times. The distance between two nodes is the
// distance between their positions plus both heights. A Coordinate is sent as part of other messages. The
// zero value is invalid and means an unknown location.
type Coordinate struct {
	Position Position `cbor:"1,keyasint"` // the node's point in the space of round-trip times, in milliseconds
	Height   float32  `cbor:"2,keyasint"` // delay that every path from the node has in common, such as that of its access link, in milliseconds
	Error    float32  `cbor:"3,keyasint"` // the node's estimate of its own relative error
}

// Position is a point, in milliseconds along each axis.
type Position [Dimensions]float32

// UnmarshalCBOR rejects a point with the wrong number of dimensions, which the library would otherwise pad
// or truncate.
func (p *Position) UnmarshalCBOR(b []byte) error {
	var list []float32
	if err := messages.dec.Unmarshal(b, &list); err != nil {
		return err
	}
	if len(list) != Dimensions {
		return invalidf("position has %d dimensions", len(list))
	}
	*p = Position(list)
	return nil
}

// Validate reports the first number that is not finite or out of its limits.
func (c *Coordinate) Validate() error {
	for _, x := range c.Position {
		if !between(x, -MaxPosition, MaxPosition) {
			return invalidf("coordinate position %g ms is out of range", x)
		}
	}
	if !between(c.Height, 0, MaxHeight) {
		return invalidf("coordinate height %g ms is out of range", c.Height)
	}
	if !between(c.Error, MinError, MaxError) {
		return invalidf("coordinate error %g is out of range", c.Error)
	}
	return nil
}

// coordinateSize is the size in bytes of the encoding that [Coordinate.Bytes] returns.
const coordinateSize = 4 * (Dimensions + 2)

// Bytes returns the encoding of c for a node's signed description of itself (a [Card]): each number in
// order, as a big-endian IEEE 754 single.
func (c *Coordinate) Bytes() []byte {
	b := make([]byte, 0, coordinateSize)
	for _, x := range append(c.Position[:], c.Height, c.Error) {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// ParseCoordinate is the inverse of [Coordinate.Bytes]. It is safe for untrusted input. Its errors match
// [ErrInvalid].
func ParseCoordinate(b []byte) (c Coordinate, err error) {
	if len(b) != coordinateSize {
		return Coordinate{}, invalidf("encoded coordinate has the wrong size: %d bytes", len(b))
	}
	var list [Dimensions + 2]float32
	for i := range list {
		list[i] = math.Float32frombits(binary.BigEndian.Uint32(b[4*i:]))
	}
	copy(c.Position[:], list[:])
	c.Height = list[Dimensions]
	c.Error = list[Dimensions+1]
	if err := c.Validate(); err != nil {
		return Coordinate{}, err
	}
	return c, nil
}

// between reports whether low <= x <= high. It is false for NaN.
func between(x, low, high float32) bool {
	return x >= low && x <= high
}

// Kinds of the messages that measure round-trip times, sent on links and in datagrams. Each reply
// completes a measurement for its receiver:
//
//	A  Probe ──────>  B
//	  <── ProbeReply     A has measured the round trip
//	   Placed ─────>     B has measured the round trip
const (
	KindProbe      Kind = 0x55
	KindProbeReply Kind = 0x56
	KindPlaced     Kind = 0x57
)

// maxHints is the largest number of other nodes' coordinates in one message.
const maxHints = 16

// Hint gives the network coordinate of a node other than the sender and receiver. The receiver uses it
// only to decide whether to measure its round-trip time to that node.
type Hint struct {
	ID         NodeID        `cbor:"1,keyasint"`
	At         *Locality     `cbor:"2,keyasint,omitempty"`
	Coordinate Coordinate    `cbor:"3,keyasint"`
	Age        time.Duration `cbor:"4,keyasint,omitempty"` // age of the coordinate
	RTT        time.Duration `cbor:"5,keyasint,omitempty"` // round-trip time from the sender; 0 if not measured
}

// Probe measures a round-trip time and carries the sender's coordinate. The receiver must answer
// immediately with [ProbeReply].
type Probe struct {
	Seq        uint64     `cbor:"1,keyasint"`           // unpredictable number that the reply echoes
	At         *Locality  `cbor:"2,keyasint,omitempty"` // the sender's site and hubs
	Coordinate Coordinate `cbor:"3,keyasint"`
	Hints      []Hint     `cbor:"4,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Probe) Kind() Kind { return KindProbe }

// Validate implements [Message].
func (p *Probe) Validate() error { return checkPlace(p.At, &p.Coordinate, p.Hints) }

// ProbeReply answers a Probe.
type ProbeReply struct {
	Seq        uint64     `cbor:"1,keyasint"` // Seq of the Probe
	PlacedSeq  uint64     `cbor:"2,keyasint"` // number that the receiver echoes in a [Placed] message, so that the sender can also measure the round trip; 0 if it wants no measurement
	At         *Locality  `cbor:"3,keyasint,omitempty"`
	Coordinate Coordinate `cbor:"4,keyasint"`
	Hints      []Hint     `cbor:"5,keyasint,omitempty"`
}

// Kind implements [Message].
func (*ProbeReply) Kind() Kind { return KindProbeReply }

// Validate implements [Message].
func (r *ProbeReply) Validate() error { return checkPlace(r.At, &r.Coordinate, r.Hints) }

// Placed carries the sender's current network coordinate. It is sent to complete a round-trip measurement,
// or after the coordinate has changed.
type Placed struct {
	Seq        uint64     `cbor:"1,keyasint,omitempty"` // echoes [ProbeReply].PlacedSeq; 0 if this message completes no round-trip measurement
	At         *Locality  `cbor:"2,keyasint,omitempty"` // the sender's site and hubs
	Coordinate Coordinate `cbor:"3,keyasint"`
}

// Kind implements [Message].
func (*Placed) Kind() Kind { return KindPlaced }

// Validate implements [Message].
func (p *Placed) Validate() error { return checkPlace(p.At, &p.Coordinate, nil) }

func checkPlace(at *Locality, c *Coordinate, hints []Hint) error {
	if len(hints) > maxHints {
		return invalidf("message has too many coordinates of other nodes: %d", len(hints))
	}
	for i := range hints {
		h := &hints[i]
		if h.ID.IsZero() {
			return invalidf("coordinate of another node has no node ID")
		}
		if err := firstError(h.At.validate(h.ID), h.Coordinate.Validate(),
			checkTime("age", h.Age), checkTime("round-trip time", h.RTT)); err != nil {
			return err
		}
	}
	return firstError(at.validate(NodeID{}), c.Validate())
}
