package wire

import (
	"strings"
	"time"
)

// Kinds of the overlay protocol's messages, which are sent on links.
const (
	KindHello        Kind = 0x01
	KindWelcome      Kind = 0x02
	KindPeersChanged Kind = 0x03
	KindPing         Kind = 0x04
	KindPong         Kind = 0x05
	KindLeave        Kind = 0x06
	KindTokens       Kind = 0x07
	KindRetire       Kind = 0x08
	KindRemains      Kind = 0x09
	KindExpel        Kind = 0x0a
)

// ProtocolVersion is the version of the messages on links. Nodes of different
// versions do not form a link.
const ProtocolVersion = 2

// Limits of the overlay protocol.
const (
	MaxPeers        = 128            // peers in one message
	MaxAdverts      = 32             // adverts in one Welcome
	MaxTokens       = 256            // join tokens of one site
	MaxSlots        = 4096           // slots of one node
	MaxCores        = 1 << 16        // cores of one node
	MaxBytes        = int64(1) << 50 // memory or disk of one node, in bytes
	MaxName         = 255            // bytes in the name of a host, a site or a platform
	MaxReason       = 1024           // bytes in a human-readable reason
	MaxListedReason = 128            // bytes in each reason of a list of reasons
	MaxPart         = 1 << 20        // hosts of one job of a scheduler
	MaxTime         = 400 * 24 * time.Hour
)

// Offer lists the resources that a node offers to jobs. A node without slots runs no workers.
type Offer struct {
	Slots  uint32 `cbor:"1,keyasint,omitempty"`
	Cores  uint32 `cbor:"2,keyasint,omitempty"` // total over all slots
	Memory int64  `cbor:"3,keyasint,omitempty"` // total bytes over all slots; 0 means unknown
	Disk   int64  `cbor:"4,keyasint,omitempty"` // total bytes of scratch space; 0 means unknown
	GPUs   uint32 `cbor:"5,keyasint,omitempty"`
	Busy   uint32 `cbor:"6,keyasint,omitempty"` // slots that other processes were using when the node joined
}

// Validate reports the first quantity that is out of its limits.
func (o *Offer) Validate() error {
	invalidMemory := o.Memory < 0 || o.Memory > MaxBytes
	invalidDisk := o.Disk < 0 || o.Disk > MaxBytes
	switch {
	case o.Slots > MaxSlots:
		return invalidf("offer has too many slots: %d", o.Slots)
	case o.Busy > o.Slots:
		return invalidf("offer has %d slots but %d busy slots", o.Slots, o.Busy)
	case o.Cores > MaxCores || o.GPUs > MaxCores:
		return invalidf("offer has too many cores (%d) or GPUs (%d)", o.Cores, o.GPUs)
	case invalidMemory || invalidDisk:
		return invalidf("offer is out of range: %d bytes of memory, %d bytes of disk", o.Memory, o.Disk)
	}
	return nil
}

// Peer describes a node. ID, Role and Site come from its certificate. The other fields are not verified.
type Peer struct {
	ID       NodeID `cbor:"1,keyasint"`
	Site     string `cbor:"3,keyasint,omitempty"`
	Name     string `cbor:"4,keyasint,omitempty"` // host name, for display
	Offer    Offer  `cbor:"5,keyasint"`
	Platform string `cbor:"6,keyasint,omitempty"` // such as "linux/amd64"
	Role     Role   `cbor:"2,keyasint"`
	// Path and RTT describe the link between the peer and the node that reports it. The reporting node
	// sets them.
	Path Path   `cbor:"7,keyasint,omitempty"`
	RTT  uint32 `cbor:"8,keyasint,omitempty"`  // round-trip time of the link in microseconds; 0 means unknown
	Part uint32 `cbor:"10,keyasint,omitempty"` // index of the node's host within its scheduler job, if that job has several hosts
	// Start is the number that the launcher assigned to a pilot that it started itself, and otherwise 0.
	// Host names cannot identify pilots: one host may run several, and different hosts may share a name.
	Start uint32 `cbor:"11,keyasint,omitempty"`
	// Job is the name of the scheduler job in which the node runs, if any. If the scheduler restarts the
	// job, the new node has the same Job.
	Job string `cbor:"9,keyasint,omitempty"`
	// Timeout is how long a pilot may be silent before its work is given up. 0 means only a few heartbeats.
	Timeout time.Duration `cbor:"12,keyasint,omitempty"`
}

// Validate reports the first field that is out of its limits.
func (p *Peer) Validate() error {
	if p.ID.IsZero() {
		return invalidf("peer has no node ID")
	}
	if p.Role < RolePilot || p.Role > RoleLauncher {
		return invalidf("peer has unknown role %d", p.Role)
	}
	if p.Part > MaxPart {
		return invalidf("host index %d in a scheduler job is out of range", p.Part)
	}
	return firstError(
		checkTime("timeout", p.Timeout),
		checkText("site", p.Site, MaxName),
		checkText("name", p.Name, MaxName),
		checkText("platform", p.Platform, MaxName),
		checkText("job", p.Job, MaxName),
		p.Offer.Validate())
}

// Hello is the first message that each end of a link sends.
type Hello struct {
	Version  uint16 `cbor:"1,keyasint"`
	Offer    Offer  `cbor:"2,keyasint"`
	Platform string `cbor:"3,keyasint,omitempty"`
	Name     string `cbor:"4,keyasint,omitempty"`
	// Hubs lists the hubs known to relay to the sender, best first. The first one represents the sender in
	// the overlay. The sender repeats Hello when the list changes.
	Hubs  []NodeID `cbor:"5,keyasint,omitempty"`
	Job   string   `cbor:"6,keyasint,omitempty"` // the scheduler job in which the sender runs; this field, Part and Start are as in [Peer]
	Part  uint32   `cbor:"7,keyasint,omitempty"`
	Start uint32   `cbor:"8,keyasint,omitempty"`

	Timeout time.Duration `cbor:"9,keyasint,omitempty"` // as in [Peer]
}

// Kind implements [Message].
func (*Hello) Kind() Kind { return KindHello }

// Validate implements [Message].
func (h *Hello) Validate() error {
	if h.Part > MaxPart {
		return invalidf("host index %d in a scheduler job is out of range", h.Part)
	}
	return firstError(
		checkTime("timeout", h.Timeout),
		checkText("platform", h.Platform, MaxName),
		checkText("name", h.Name, MaxName),
		checkText("job", h.Job, MaxName),
		checkHubs(NodeID{}, h.Hubs),
		h.Offer.Validate())
}

// Welcome answers a Hello with the state that a new node has missed. Peers that do not fit follow in
// [PeersChanged].
type Welcome struct {
	Peers      []Peer        `cbor:"1,keyasint,omitempty"` // nodes reached through the sender
	Down       []NodeID      `cbor:"2,keyasint,omitempty"` // the nodes that left or died most recently
	Adverts    []*Advert     `cbor:"3,keyasint,omitempty"` // adverts of the jobs that still need workers, oldest first; To is always empty
	Quiet      time.Duration `cbor:"4,keyasint,omitempty"` // time since the sender last heard from a launcher, as in [Ping]
	Coordinate *Coordinate   `cbor:"5,keyasint,omitempty"` // the sender's coordinate, as a starting point for a new node
	Why        []Reason      `cbor:"6,keyasint,omitempty"` // as in [PeersChanged], but only for the nodes in Down that said goodbye
}

// Kind implements [Message].
func (*Welcome) Kind() Kind { return KindWelcome }

// Validate implements [Message].
func (w *Welcome) Validate() error {
	if len(w.Adverts) > MaxAdverts {
		return invalidf("message for a new node has too many adverts: %d", len(w.Adverts))
	}
	for _, a := range w.Adverts {
		if a == nil || len(a.To) > 0 {
			return invalidf("message for a new node contains an advert that is empty or has recipients")
		}
		if err := a.Validate(); err != nil {
			return err
		}
	}
	if w.Coordinate != nil {
		if err := w.Coordinate.Validate(); err != nil {
			return err
		}
	}
	return firstError(checkPeers(w.Peers, w.Down), checkReasons(w.Down, w.Why), checkTime("launcher's silence", w.Quiet))
}

// PeersChanged reports nodes that are now reachable through the sender, and nodes whose process is known
// to have ended.
type PeersChanged struct {
	Up   []Peer   `cbor:"1,keyasint,omitempty"`
	Down []NodeID `cbor:"2,keyasint,omitempty"`
	Why  []Reason `cbor:"3,keyasint,omitempty"` // why each node in Down left; may be empty; a zero Reason means unknown

	Silent  []NodeID `cbor:"4,keyasint,omitempty"` // pilots that the sending hub no longer hears; Up alone reports their return
	Excused []NodeID `cbor:"5,keyasint,omitempty"` // silent pilots whose timeouts a launcher restarts, because their jobs are suspended
}

// Kind implements [Message].
func (*PeersChanged) Kind() Kind { return KindPeersChanged }

// Validate implements [Message].
func (c *PeersChanged) Validate() error {
	return firstError(checkReasons(c.Down, c.Why), checkPeers(c.Up, c.Down), checkPeers(nil, c.Silent), checkPeers(nil, c.Excused))
}

// checkReasons checks the reasons why the nodes in down have left.
func checkReasons(down []NodeID, reasons []Reason) error {
	if len(reasons) > 0 && len(reasons) != len(down) {
		return invalidf("%d peers are reported down, with %d reasons", len(down), len(reasons))
	}
	for _, why := range reasons {
		if err := why.validate(MaxListedReason); err != nil {
			return err
		}
	}
	return nil
}

// Ping is a heartbeat that the receiver answers with [Pong]. It also renews the lease.
type Ping struct {
	Seq uint64 `cbor:"1,keyasint"`
	// Quiet is the time since the sender last heard from a launcher or a job's primary, directly or
	// indirectly. LauncherQuiet counts only launchers. Both are 0 if the sender is a launcher.
	Quiet         time.Duration `cbor:"2,keyasint,omitempty"`
	LauncherQuiet time.Duration `cbor:"3,keyasint,omitempty"`
	// Period is the longest time until the next Ping. It is 0 if the sender does not ping regularly.
	Period time.Duration `cbor:"4,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Ping) Kind() Kind { return KindPing }

// Validate implements [Message].
func (p *Ping) Validate() error {
	return firstError(
		checkTime("primary's silence", p.Quiet),
		checkTime("launcher's silence", p.LauncherQuiet),
		checkTime("period of heartbeats", p.Period))
}

// Pong answers a Ping.
type Pong struct {
	Seq uint64 `cbor:"1,keyasint"` // Seq of the Ping
}

// Kind implements [Message].
func (*Pong) Kind() Kind { return KindPong }

// Validate implements [Message].
func (*Pong) Validate() error { return nil }

// Leave is a node's last message on a link. Its process is about to exit.
type Leave struct {
	Reason Reason `cbor:"1,keyasint,omitzero"`
}

// Kind implements [Message].
func (*Leave) Kind() Kind { return KindLeave }

// Validate implements [Message].
func (l *Leave) Validate() error { return l.Reason.Validate() }

// Remains reports to the launchers the files that a leaving node created on its host and could not remove.
// The node sends it before [Leave], and its hubs forward it.
type Remains struct {
	Node   NodeID `cbor:"1,keyasint"`
	Dir    string `cbor:"2,keyasint"` // directory that contains the files
	Detail string `cbor:"3,keyasint"` // human-readable file names and errors
}

// Kind implements [Message].
func (*Remains) Kind() Kind { return KindRemains }

// Validate implements [Message].
func (r *Remains) Validate() error {
	if r.Node.IsZero() || r.Dir == "" || r.Detail == "" {
		return invalidf("report of leftover files lacks the node, directory or description")
	}
	return firstError(checkText("directory", r.Dir, MaxReason), checkText("description", r.Detail, MaxReason))
}

// Token admits nodes to a session; see [Join]. The secret is too long to guess.
type Token struct {
	Name   string        `cbor:"1,keyasint"` // the token's name, which is not secret
	Secret []byte        `cbor:"2,keyasint"` // 16 to 64 bytes
	Role   Role          `cbor:"3,keyasint"` // role of the admitted nodes; never RoleLauncher
	Joins  uint32        `cbor:"4,keyasint"` // how many nodes the token admits
	TTL    time.Duration `cbor:"5,keyasint"` // validity, counted from receipt
}

// Tokens gives a hub the complete list of its site's join tokens. Tokens that are not listed are revoked.
// Only a launcher may send it.
type Tokens struct {
	Tokens []Token `cbor:"1,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Tokens) Kind() Kind { return KindTokens }

// Validate implements [Message].
func (tokens *Tokens) Validate() error {
	if len(tokens.Tokens) > MaxTokens {
		return invalidf("too many tokens: %d", len(tokens.Tokens))
	}
	for i := range tokens.Tokens {
		t := &tokens.Tokens[i]
		if t.Name == "" || len(t.Secret) < 16 || len(t.Secret) > 64 {
			return invalidf("token %q has no name, or a secret of invalid size (%d bytes)", t.Name, len(t.Secret))
		}
		if t.Role != RolePilot && t.Role != RoleHub {
			return invalidf("token has invalid role %d", t.Role)
		}
		if err := firstError(checkText("token", t.Name, 64), checkTime("token's lifetime", t.TTL)); err != nil {
			return err
		}
	}
	return nil
}

// Retire asks a hub or a pilot to shut down cleanly now. A hub first forwards it to the pilots of its
// site. Only a launcher or the site's own hub may send it.
type Retire struct {
	Reason Reason        `cbor:"1,keyasint,omitzero"`
	Save   time.Duration `cbor:"2,keyasint,omitempty"` // time for workers to save their state and for it to reach the launcher
}

// Kind implements [Message].
func (*Retire) Kind() Kind { return KindRetire }

// Validate implements [Message].
func (r *Retire) Validate() error {
	return firstError(r.Reason.Validate(), checkTime("time to save", r.Save))
}

func checkPeers(up []Peer, down []NodeID) error {
	if len(up) > MaxPeers || len(down) > MaxPeers {
		return invalidf("too many peers: %d up, %d down", len(up), len(down))
	}
	for i := range up {
		if err := up[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}

// checkTime checks that d is between 0 and MaxTime.
func checkTime(field string, d time.Duration) error {
	if d < 0 || d > MaxTime {
		return invalidf("%s is out of range: %v", field, d)
	}
	return nil
}

// checkList checks that list has at most max strings, each valid UTF-8 of at most maxText bytes without
// NUL.
func checkList(field string, list []string, max, maxText int) error {
	if len(list) > max {
		return invalidf("list of %s has %d entries, the limit is %d", field, len(list), max)
	}
	for _, s := range list {
		if strings.ContainsRune(s, 0) {
			return invalidf("NUL byte in %s", field)
		}
		if err := checkText(field, s, maxText); err != nil {
			return err
		}
	}
	return nil
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
