package wire

// Kinds of the join protocol between a node without a certificate and a launcher or hub that issues one.
// The protocol uses a separate TLS session (ALPN "zorilla-join/1").
const (
	KindJoin     Kind = 0x30
	KindAdmitted Kind = 0x31
)

// MaxJoin limits the bytes, in each direction, of the handshake in which a new node gets its certificate.
const MaxJoin = 16 << 10

// Join asks a launcher or hub for a certificate that makes the sender a member of the session.
type Join struct {
	Token string `cbor:"1,keyasint"` // the token's public name
	// Proof is the HMAC-SHA-256 of this TLS session's exporter value, keyed with the token's secret. It
	// cannot be replayed in another TLS session.
	Proof []byte `cbor:"2,keyasint"`
	CSR   []byte `cbor:"3,keyasint"` // certificate request for the node's key: PKCS #10, DER, Ed25519; its names are ignored
	// HubCSR is a second certificate request, with which a hub asks for the right to admit pilots of its
	// site.
	HubCSR []byte `cbor:"4,keyasint,omitempty"`
	// Guest is set if the token is an invitation.
	Guest *GuestJoin `cbor:"5,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Join) Kind() Kind { return KindJoin }

// Validate implements [Message].
func (j *Join) Validate() error {
	if err := checkText("token", j.Token, 64); err != nil {
		return err
	}
	if len(j.Proof) != 32 {
		return invalidf("proof of the join token's secret has the wrong size: %d bytes", len(j.Proof))
	}
	if len(j.CSR) == 0 || len(j.CSR) > 2048 || len(j.HubCSR) > 2048 {
		return invalidf("certificate requests of %d and %d bytes are missing or too large", len(j.CSR), len(j.HubCSR))
	}
	return j.Guest.validate()
}

// Admitted answers a [Join] message with the new node's certificate, or with the reason for a refusal.
type Admitted struct {
	Error string   `cbor:"1,keyasint,omitempty"` // why the node was rejected; if set, the other fields are empty
	Chain [][]byte `cbor:"2,keyasint,omitempty"` // DER certificate chain, from the node's to the CA's
	// Hub is the site's intermediate certificate. Only hubs receive it.
	Hub []byte `cbor:"3,keyasint,omitempty"`
	// Time is the CA's current time in Unix seconds. From now on the node verifies certificates against
	// that clock.
	Time int64 `cbor:"4,keyasint,omitempty"`
	// Proof is a compact proof that the node belongs to the session. The node sends it with the messages
	// that it signs.
	Proof []byte `cbor:"5,keyasint,omitempty"`
	// Warrant is the CA's signed permission for a hub to admit pilots, a compact form of the certificate
	// in the Hub field. The hub appends it to the proof of membership of each node that it admits.
	Warrant []byte `cbor:"6,keyasint,omitempty"`
	// Guest is set in the answer to a guest, also if that is refused.
	Guest *GuestAnswer `cbor:"7,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Admitted) Kind() Kind { return KindAdmitted }

// Validate implements [Message].
func (a *Admitted) Validate() error {
	if err := checkText("error", a.Error, 1024); err != nil {
		return err
	}
	if len(a.Proof) > MaxProof || len(a.Warrant) > MaxProof {
		return invalidf("membership proof (%d bytes) or the hub's permission to admit pilots (%d bytes) is too large", len(a.Proof), len(a.Warrant))
	}
	if len(a.Chain) > 4 || len(a.Hub) > 4096 {
		return invalidf("chain of %d certificates is too long, or the hub's certificate is too large", len(a.Chain))
	}
	for _, c := range a.Chain {
		if len(c) > 4096 {
			return invalidf("certificate of %d bytes is too large", len(c))
		}
	}
	return a.Guest.validate()
}
