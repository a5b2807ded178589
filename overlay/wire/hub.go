package wire

// Kinds of the messages on a listen stream.
const (
	KindListen    Kind = 0x22
	KindListening Kind = 0x23
)

// Listen asks a hub to accept its site's pilots on an address of the hub's host. Only a launcher may send
// it. Exactly one field is set:
//   - Host is the address from which the site's hosts see the hub's host connect, so that the hub listens
//     on no other interface.
//   - Toward is a host on which pilots will run. The hub listens on the local address that it would use to
//     reach that host.
//   - Public makes the hub a public hub. It listens on that port of all its addresses, for members that
//     the launcher has admitted and for nodes that ask the launcher for admission.
//
// The hub chooses the port, unless it replaces another hub whose address the pilots already know.
type Listen struct {
	Host   string `cbor:"1,keyasint,omitempty"` // an IP address, or HOST:PORT
	Toward string `cbor:"2,keyasint,omitempty"` // a host name or address, resolved by the hub; nothing is sent to it
	Public uint16 `cbor:"3,keyasint,omitempty"` // the port of a public hub
}

// Kind implements [Message].
func (*Listen) Kind() Kind { return KindListen }

// Validate implements [Message].
func (l *Listen) Validate() error {
	fieldsSet := 0
	for _, given := range []bool{l.Host != "", l.Toward != "", l.Public != 0} {
		if given {
			fieldsSet++
		}
	}
	if fieldsSet != 1 {
		return invalidf("listen request must set exactly one of host (%.64q), target host (%.64q) and public port (%d)", l.Host, l.Toward, l.Public)
	}
	return firstError(checkText("host", l.Host, MaxName), checkText("host", l.Toward, MaxName))
}

// Listening answers a Listen.
type Listening struct {
	Address string `cbor:"1,keyasint,omitempty"` // HOST:PORT
	Error   string `cbor:"2,keyasint,omitempty"` // why the hub could not listen
}

// Kind implements [Message].
func (*Listening) Kind() Kind { return KindListening }

// Validate implements [Message].
func (l *Listening) Validate() error {
	if err := checkText("address", l.Address, MaxName+8); err != nil {
		return err
	}
	return checkText("error", l.Error, MaxReason)
}

// Dial is the first frame for the acceptor of a dial stream. It gives the address to which the following
// bytes are forwarded. The acceptor answers with [Accepted].
type Dial struct {
	Address string `cbor:"1,keyasint"` // HOST:PORT as the acceptor resolves it
}

// KindDial is the kind of [Dial].
const KindDial Kind = 0x24

// Kind implements [Message].
func (*Dial) Kind() Kind { return KindDial }

// Validate implements [Message].
func (d *Dial) Validate() error { return checkText("address", d.Address, MaxName+8) }
