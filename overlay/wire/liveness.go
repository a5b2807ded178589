package wire

// Kinds of the failure-detection protocol.
const (
	KindBeat    Kind = 0x5c
	KindInquiry Kind = 0x5d
	KindFinding Kind = 0x5e
	KindNotices Kind = 0x5f
)

// Limits of failure detection.
const (
	MaxSubjects = 1024 // nodes in each list of an announcement of suspected and dead nodes (a [Notice])
	MaxInquired = 64   // nodes that one [Inquiry] message can ask the receiver to probe
	MaxNotices  = 16   // announcements of suspected and dead nodes in one message
	MaxHealth   = 8    // worst value of a node's health score, which rises when the node is overloaded
)

// Beat is a heartbeat, sent over a link or through hubs.
type Beat struct {
	Incarnation uint32 `cbor:"1,keyasint,omitempty"` // the sender's incarnation number, which it increases to refute a suspicion that it is dead
	Ask         uint64 `cbor:"2,keyasint,omitempty"` // if not zero, asks the receiver to reply with a heartbeat that has this value in its Answer field
	Answer      uint64 `cbor:"3,keyasint,omitempty"`
	// Suspected is 0 unless the sender suspects that the receiver is dead. It is then 1 plus the
	// receiver's incarnation number, a counter that the receiver must increase to refute the suspicion.
	Suspected uint32 `cbor:"4,keyasint,omitempty"`
	Dead      bool   `cbor:"5,keyasint,omitempty"` // the receiver was declared dead
	Health    uint8  `cbor:"6,keyasint,omitempty"` // the sender's health score, from 0 (healthy) to MaxHealth (overloaded)
}

// Kind implements [Message].
func (*Beat) Kind() Kind { return KindBeat }

// Validate implements [Message].
func (m *Beat) Validate() error {
	if m.Health > MaxHealth {
		return invalidf("health value %d is out of range", m.Health)
	}
	return nil
}

// Subject identifies a node that is or was suspected of being dead, with its incarnation number. A node
// increases that number to refute a suspicion.
type Subject struct {
	ID          NodeID `cbor:"1,keyasint"`
	Incarnation uint32 `cbor:"2,keyasint,omitempty"`
}

// Inquiry asks the receiver to probe nodes from which the sender gets no heartbeats.
type Inquiry struct {
	Seq      uint64    `cbor:"1,keyasint"` // echoed in the answer, a [Finding]
	Subjects []Subject `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Inquiry) Kind() Kind { return KindInquiry }

// Validate implements [Message].
func (m *Inquiry) Validate() error {
	if len(m.Subjects) == 0 {
		return invalidf("request to probe suspected nodes lists no nodes")
	}
	return checkSubjects(m.Subjects, MaxInquired)
}

// Finding answers an [Inquiry] with the results of probing the suspected nodes.
type Finding struct {
	Seq     uint64    `cbor:"1,keyasint"`           // Seq of the Inquiry
	Alive   []Subject `cbor:"2,keyasint,omitempty"` // nodes that have just answered the sender
	Silent  []NodeID  `cbor:"3,keyasint,omitempty"` // nodes that did not answer, or whose links to the sender have closed
	NoRoute []NodeID  `cbor:"4,keyasint,omitempty"` // nodes to which the sender has no route
	Health  uint8     `cbor:"5,keyasint,omitempty"` // the sender's health score, from 0 (healthy) to MaxHealth (overloaded)
}

// Kind implements [Message].
func (*Finding) Kind() Kind { return KindFinding }

// Validate implements [Message].
func (m *Finding) Validate() error {
	if m.Health > MaxHealth {
		return invalidf("health value %d is out of range", m.Health)
	}
	return firstError(checkSubjects(m.Alive, MaxInquired),
		checkNodes(m.Silent, MaxInquired), checkNodes(m.NoRoute, MaxInquired))
}

// Notice announces suspected and dead nodes to all hubs and launchers. The Origin field names the
// announcing node. Each node numbers its announcements, starting at 1.
type Notice struct {
	Origin   NodeID    `cbor:"1,keyasint"`
	Seq      uint64    `cbor:"2,keyasint"`
	Suspects []Subject `cbor:"3,keyasint,omitempty"`  // nodes suspected of being dead; a node that hears from one of them should report that
	Clears   []Subject `cbor:"4,keyasint,omitempty"`  // nodes that have themselves confirmed that they are alive
	Accuses  []NodeID  `cbor:"5,keyasint,omitempty"`  // hubs that the announcing node believes to be dead
	Recants  []NodeID  `cbor:"6,keyasint,omitempty"`  // hubs that the announcing node no longer believes to be dead
	Dead     []NodeID  `cbor:"7,keyasint,omitempty"`  // nodes declared dead
	By       []NodeID  `cbor:"8,keyasint,omitempty"`  // hubs that reported the nodes in the Dead field as dead; empty if the dead nodes are pilots
	Reason   Reason    `cbor:"9,keyasint,omitzero"`   // why the nodes in the Dead field are considered dead
	Author   *Author   `cbor:"10,keyasint,omitempty"` // signature of the announcing node
}

// Validate reports the first field that is out of its limits.
func (m *Notice) Validate() error {
	if m.Origin.IsZero() || m.Seq == 0 || m.Seq > maxSeq {
		return invalidf("announcement of failed nodes has invalid sequence number %d or author %s", m.Seq, m.Origin.Short())
	}
	return firstError(
		checkSubjects(m.Suspects, MaxSubjects), checkSubjects(m.Clears, MaxSubjects),
		checkNodes(m.Accuses, MaxSubjects), checkNodes(m.Recants, MaxSubjects),
		checkNodes(m.Dead, MaxSubjects), checkNodes(m.By, MaxSubjects),
		m.Reason.Validate(), m.Author.validate())
}

// Notices forwards announcements of suspected and dead nodes, and acknowledges those that the sender has
// received.
type Notices struct {
	List []*Notice `cbor:"1,keyasint,omitempty"`
	Held []Held    `cbor:"2,keyasint,omitempty"` // announcements of failed nodes that the sender acknowledges; an entry does not cover earlier announcements
}

// Kind implements [Message].
func (*Notices) Kind() Kind { return KindNotices }

// Validate implements [Message].
func (m *Notices) Validate() error {
	if len(m.List) > MaxNotices || len(m.Held) > MaxHeld || len(m.List)+len(m.Held) == 0 {
		return invalidf("number of announcements of failed nodes (%d) or of acknowledgements (%d) is out of range", len(m.List), len(m.Held))
	}
	subjects := 0
	for _, n := range m.List {
		if n == nil {
			return invalidf("announcement of failed nodes is empty")
		}
		if err := n.Validate(); err != nil {
			return err
		}
		subjects += len(n.Suspects) + len(n.Clears) + len(n.Accuses) + len(n.Recants) + len(n.Dead) + len(n.By)
	}
	if subjects > 4*MaxSubjects {
		return invalidf("announcements of failed nodes list too many nodes: %d", subjects)
	}
	return (&LinksHeld{Held: m.Held}).Validate()
}

func checkSubjects(list []Subject, max int) error {
	if len(list) > max {
		return invalidf("list has too many nodes: %d", len(list))
	}
	for i := range list {
		if list[i].ID.IsZero() {
			return invalidf("list contains a zero node ID")
		}
	}
	return nil
}

func checkNodes(list []NodeID, max int) error {
	if len(list) > max {
		return invalidf("list has too many nodes: %d", len(list))
	}
	for i := range list {
		if list[i].IsZero() {
			return invalidf("list contains a zero node ID")
		}
	}
	return nil
}
