package wire

import (
	"net/netip"
	"time"
)

// Kinds of the messages that negotiate a direct connection.
const (
	KindReach    Kind = 0x2c
	KindPunch    Kind = 0x2d
	KindObserved Kind = 0x2e
)

// Limits of the messages that negotiate a direct connection.
const (
	MaxCandidates = 16 // local and observed addresses of one node, in total
	ReachSecret   = 16 // bytes of the secret that authenticates the connections of one hole punch
)

// Reach is the first message that two nodes send each other, simultaneously, to negotiate a direct
// connection. It lists the addresses at which the sender may be reachable. Its contents are not verified.
type Reach struct {
	Secret   []byte           `cbor:"1,keyasint,omitempty"` // random bytes that the sender presents on each connection of this hole punch
	Port     uint16           `cbor:"2,keyasint,omitempty"` // the sender's local port
	Listens  bool             `cbor:"3,keyasint,omitempty"` // the sender accepts connections on Port during the attempt
	Local    []netip.Prefix   `cbor:"4,keyasint,omitempty"` // addresses and prefixes of the sender's interfaces
	Observed []netip.AddrPort `cbor:"5,keyasint,omitempty"` // external addresses at which other nodes see the sender's Port
	Error    string           `cbor:"6,keyasint,omitempty"` // why the sender declines a direct connection; if set, the other fields are empty
	Loopback []byte           `cbor:"7,keyasint,omitempty"` // keyed hash that only a node with the same loopback interface can verify
}

// Kind implements [Message].
func (*Reach) Kind() Kind { return KindReach }

// Validate implements [Message].
func (r *Reach) Validate() error {
	if err := checkText("error", r.Error, MaxReason); err != nil {
		return err
	}
	if r.Error != "" {
		return nil
	}

	if len(r.Secret) != ReachSecret {
		return invalidf("secret for a direct connection has the wrong size: %d bytes", len(r.Secret))
	}
	if len(r.Loopback) > ReachSecret {
		return invalidf("loopback tag is too long: %d bytes", len(r.Loopback))
	}
	if r.Port == 0 {
		return invalidf("offer of a direct connection has no port")
	}
	if n := len(r.Local) + len(r.Observed); n > MaxCandidates {
		return invalidf("too many candidate addresses: %d", n)
	}

	for _, p := range r.Local {
		if !p.IsValid() || !isPlain(p.Addr()) {
			return invalidf("invalid local address %v", p)
		}
	}
	for _, o := range r.Observed {
		if err := checkEndpoint(o); err != nil {
			return err
		}
	}
	return nil
}

// isPlain reports whether a is an IPv4 or IPv6 address that has no zone and is not IPv4-mapped.
func isPlain(a netip.Addr) bool { return a.IsValid() && a.Zone() == "" && !a.Is4In6() }

func checkEndpoint(o netip.AddrPort) error {
	if !isPlain(o.Addr()) || o.Port() == 0 {
		return invalidf("invalid endpoint %v", o)
	}
	return nil
}

// Punch synchronizes the two ends of a connection attempt. The initiator sends a Punch without Go, which
// the peer echoes immediately. The initiator then sends a Punch with Go and starts half a round trip
// later. The peer starts when that message arrives.
type Punch struct {
	Go      bool          `cbor:"1,keyasint,omitempty"`
	Timeout time.Duration `cbor:"2,keyasint,omitempty"` // how long both ends keep trying; set with Go
}

// Kind implements [Message].
func (*Punch) Kind() Kind { return KindPunch }

// MaxPunch is the maximum duration of a connection attempt.
const MaxPunch = 10 * time.Second

// Validate implements [Message].
func (p *Punch) Validate() error {
	if p.Timeout < 0 || p.Timeout > MaxPunch {
		return invalidf("hole punch timeout %v is out of range", p.Timeout)
	}
	return nil
}

// Observed reports to the dialling node the source address that its peer sees.
type Observed struct {
	Endpoint netip.AddrPort `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*Observed) Kind() Kind { return KindObserved }

// Validate implements [Message].
func (o *Observed) Validate() error { return checkEndpoint(o.Endpoint) }
