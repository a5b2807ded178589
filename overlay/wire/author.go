package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

// Author identifies and authenticates the node that wrote a relayed message. The receiver verifies the
// signature for the node ID in the message; see [Author.Card]. A relay can drop the message, but can
// change only the fields that are meant for relays.
type Author struct {
	Role      Role   `cbor:"1,keyasint"`
	Site      string `cbor:"2,keyasint,omitempty"`
	Proof     []byte `cbor:"3,keyasint,omitempty"` // compact certificate of the author's membership of the session, as in [Card]
	Signature []byte `cbor:"4,keyasint,omitempty"` // signature of the message's AppendSigned bytes
}

// Card returns the author as a signed node description (a [Card]), the form in which package ca verifies
// signatures. Only the identity, role, site, proof of membership and signature are set.
func (a *Author) Card(id NodeID) *Card {
	return &Card{ID: id, Role: a.Role, Site: a.Site, Proof: a.Proof, Signature: a.Signature}
}

// validate accepts nil, because the receiver decides whether a signature is required.
func (a *Author) validate() error {
	switch {
	case a == nil:
		return nil
	case a.Role < RolePilot || a.Role > RoleLauncher:
		return invalidf("author has unknown role %d", a.Role)
	case len(a.Proof) > MaxProof || len(a.Signature) != SignatureSize:
		return invalidf("the sender's membership proof (%d bytes) or signature (%d bytes) has an invalid size", len(a.Proof), len(a.Signature))
	}
	return checkText("author's site", a.Site, MaxName)
}

// Domain prefixes prevent a signature for one kind of message from being valid for another.
const (
	advertDomain  = "zorilla advert 1\x00"
	closedDomain  = "zorilla closed 1\x00"
	tableDomain   = "zorilla table 1\x00"
	noticeDomain  = "zorilla notice 1\x00"
	mandateDomain = "zorilla mandate 1\x00"
)

// signed accumulates the bytes that a signature covers. Numbers have a fixed size and variable-length
// fields have a length prefix, so different messages give different bytes.
type signed []byte

func (b signed) number(list ...uint64) signed {
	for _, v := range list {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

func (b signed) text(s string) signed {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

func (b signed) nodes(list []NodeID) signed {
	b = binary.BigEndian.AppendUint16(b, uint16(len(list)))
	for i := range list {
		b = append(b, list[i][:]...)
	}
	return b
}

func (b signed) subjects(list []Subject) signed {
	b = binary.BigEndian.AppendUint16(b, uint16(len(list)))
	for i := range list {
		b = append(b, list[i].ID[:]...)
		b = binary.BigEndian.AppendUint32(b, list[i].Incarnation)
	}
	return b
}

func (b signed) offer(o *Offer) signed {
	return b.number(uint64(o.Slots), uint64(o.Cores), uint64(o.Memory), uint64(o.Disk), uint64(o.GPUs), uint64(o.Busy))
}

func (b signed) author(a *Author) []byte {
	if a == nil {
		return b
	}
	return append(append(b, byte(a.Role)).text(a.Site), a.Proof...)
}

// AppendSigned appends the signed bytes of a job's request for slots. It omits the fields To and Hops,
// which control forwarding, and the Mandate field, which has its own signature. The message must be valid.
func (m *Advert) AppendSigned(b []byte) []byte {
	s := signed(append(b, advertDomain...))
	s = append(append(s, m.Job[:]...), m.Primary[:]...)
	s = s.number(uint64(m.Epoch), m.Seq, m.Order, uint64(m.Open), uint64(m.Lease), uint64(m.Beat),
		uint64(m.Needs.Cores), uint64(m.Needs.Memory), uint64(m.Needs.Disk), uint64(m.Needs.GPUs), uint64(m.Needs.Walltime), uint64(len(m.Needs.Platforms)))
	for _, p := range m.Needs.Platforms {
		s = s.text(p)
	}
	s = s.number(uint64(m.Needs.PerGPU))
	const exclusive, hasPlacement, guests = 1, 2, 4
	var flags byte
	if m.Needs.Exclusive {
		flags |= exclusive
	}
	if m.Needs.Guests {
		flags |= guests
	}
	if m.Needs.Gang > 0 || len(m.Needs.Sites) > 0 {
		flags |= hasPlacement
	}
	s = append(s, flags)
	if flags&hasPlacement != 0 {
		s = s.number(uint64(m.Needs.Gang), uint64(len(m.Needs.Sites)))
		for _, site := range m.Needs.Sites {
			s = s.text(site)
		}
	}
	return s.text(m.Needs.Runtime).nodes(m.Hubs).author(m.Author)
}

// AppendSigned appends the bytes that the node that manages a job signs to announce the job's end. It
// omits the Mandate field, which has its own signature, and Ack, which differs between receivers.
func (m *Closed) AppendSigned(b []byte) []byte {
	s := signed(append(b, closedDomain...))
	s = append(append(s, m.Job[:]...), m.Primary[:]...)
	return s.number(uint64(m.Epoch)).author(m.Author)
}

// AppendSigned appends the bytes that a hub signs: its whole table of free slots. The table must be valid.
func (t *Table) AppendSigned(b []byte) []byte {
	s := signed(append(b, tableDomain...))
	s = append(s, t.Hub[:]...).text(t.Site).number(t.Seq, uint64(t.Pilots), uint64(len(t.Classes)))
	for i := range t.Classes {
		c := &t.Classes[i]
		s = s.offer(&c.Offer).text(c.Platform).number(uint64(c.Pilots), uint64(c.Slots), uint64(c.Left))
	}
	if t.Coordinate != nil {
		s = append(append(s, 1), t.Coordinate.Bytes()...)
	} else {
		s = append(s, 0)
	}
	return s.author(t.Author)
}

// AppendSigned appends the signed bytes of an announcement of suspected and dead nodes: the whole message,
// which must be valid.
func (m *Notice) AppendSigned(b []byte) []byte {
	s := signed(append(b, noticeDomain...))
	s = append(s, m.Origin[:]...).number(m.Seq).subjects(m.Suspects).subjects(m.Clears)
	return s.nodes(m.Accuses).nodes(m.Recants).nodes(m.Dead).nodes(m.By).reason(m.Reason).author(m.Author)
}

func (s signed) reason(r Reason) signed {
	return s.text(string(r.Code)).text(r.Name).text(r.Detail).number(uint64(r.Number), uint64(r.Total), uint64(r.Time))
}

// Mandate is a launcher's signed permission for another node to manage a job. A pilot accepts work only
// from a launcher or from the node that such a permission names.
type Mandate struct {
	Node    NodeID   `cbor:"1,keyasint"` // the node that may manage the job
	Job     JobID    `cbor:"2,keyasint"`
	Program [32]byte `cbor:"3,keyasint"` // [Program.Sum] of the only program that the workers may run
	Size    uint32   `cbor:"4,keyasint"` // maximum number of workers of the job
	Until   int64    `cbor:"5,keyasint"` // expiry in Unix seconds, by the clock of the session's CA
	By      NodeID   `cbor:"6,keyasint"` // the launcher that issued the permission
	Author  *Author  `cbor:"7,keyasint"` // the launcher's signature

	// The following fields are set only for a manager: a hub that manages a sweep at its own site while
	// the launcher is away.
	Site   string `cbor:"8,keyasint,omitempty"`  // the only site whose nodes accept work from the authorized hub
	Place  uint8  `cbor:"9,keyasint,omitempty"`  // position of the hub in the order in which the site's hubs take over the job, starting at 1
	Pilots uint32 `cbor:"10,keyasint,omitempty"` // number of pilots that the authorized hub may submit to the site's scheduler
}

// ForSite reports whether m is non-nil and authorizes a hub to manage a sweep at its own site only.
func (m *Mandate) ForSite() bool { return m != nil && m.Site != "" }

// AppendSigned appends the bytes that the launcher signs: the whole permission to manage a job.
func (m *Mandate) AppendSigned(b []byte) []byte {
	s := signed(append(b, mandateDomain...))
	s = append(append(append(append(s, m.Node[:]...), m.Job[:]...), m.Program[:]...), m.By[:]...)
	return s.number(uint64(m.Size), uint64(m.Until), uint64(m.Place), uint64(m.Pilots)).text(m.Site).author(m.Author)
}

func (m *Mandate) validate() error {
	switch {
	case m == nil:
		return nil
	case m.Node.IsZero() || m.By.IsZero() || m.Size == 0 || m.Size > MaxRanks || m.Until < 0:
		return invalidf("permission for node %s to manage a job of %d workers has a missing or out-of-range field", m.Node.Short(), m.Size)
	case m.ForSite() != (m.Place > 0) || m.Place > MaxManagers:
		return invalidf("permission to manage a job has invalid takeover position %d for site %.64q", m.Place, m.Site)
	}
	return firstError(checkText("site", m.Site, MaxName), m.Author.validate())
}

// Sum returns the SHA-256 digest by which a launcher's signed permission (a [Mandate]) identifies the
// program. It covers the command, the environment, the files and how they are handled. It omits the
// Holders field, the nodes that have the files, which changes while a job runs.
func (p *Program) Sum() [32]byte {
	fixed := *p
	fixed.Holders = nil
	b, err := messages.enc.Marshal(&fixed)
	if err != nil {
		panic("wire: encode a program: " + err.Error()) // unreachable: only strings and numbers
	}
	return sha256.Sum256(b)
}
