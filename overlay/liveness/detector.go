package liveness

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults of a Config.
const (
	defaultPeriod    = 400 * time.Millisecond
	defaultPause     = 8 * time.Second
	defaultRedial    = 4 * time.Second
	defaultConfirmed = 2500 * time.Millisecond
	defaultLease     = 10 * time.Minute
)

// observerCount is the number of nodes that are asked about a suspected pilot, and the number of hubs that
// watch a hub. It is K in the Rapid paper. highWatermark is the paper's threshold H, out of every 8
// observers.
const (
	observerCount = 8
	highWatermark = 6
)

// Limits of a Detector.
const (
	maxMembers     = 64 << 10
	maxDeparted    = 1024 // departed nodes that are remembered
	maxClosedLinks = 64   // closed links that are remembered
)

// Timing constants of the protocol that do not depend on the Config.
const (
	timerTolerance       = 50 * time.Millisecond  // timer lateness that is tolerated
	lateThreshold        = 250 * time.Millisecond // timer lateness that worsens this node's health score by one point
	stallThreshold       = time.Second            // timer lateness that worsens this node's health score by a second point
	recoveryInterval     = 2 * time.Second        // time after which this node's health score improves by one point
	slowBeatInterval     = 2 * time.Second        // interval of heartbeats from a hub to a pilot, and from a pilot to a hub other than its own
	routedProbeInterval  = 2 * time.Second        // interval of probes to a hub without a link
	suspectProbeInterval = time.Second            // interval of probes to a suspect
	beatsAfterStall      = 3                      // number of heartbeats sent in quick succession after this node has stalled
	fastScanInterval     = 100 * time.Millisecond // interval at which monitored nodes are checked while any is suspected of being dead
	gapDecay             = 16                     // the recorded longest silence of a node shrinks by the time since then divided by this number
	maxIndirectTime      = time.Minute            // how long reports from other pilots can keep a pilot alive
	closedLinkTTL        = 30 * time.Second       // how long a closed link counts as evidence that the peer is dead
	maxClosedTimeout     = 8 * time.Second        // longest timeout to which overload of this node can extend the wait for a peer whose link has closed
	maxCountedStall      = time.Second            // how much of one stall of this node counts towards maxClosedTimeout
	batchWait            = 500 * time.Millisecond // how long declaring a node dead waits for other suspected nodes that are about to time out
	mergeWait            = time.Second            // how long the report of a death waits for other hubs' decisions
)

// Config configures a [Detector].
type Config struct {
	ID   wire.NodeID
	Role wire.Role
	Site string

	// Period is the interval of heartbeats from a pilot to its hub, and between hubs. 0 means
	// defaultPeriod.
	Period time.Duration
	// Pause is how long a live node may be completely silent. A node that is silent for Pause plus three
	// Periods is dead. 0 means defaultPause.
	Pause time.Duration
	// Redial is how long a node whose connection has closed has to reconnect. Confirmed replaces Redial
	// when other nodes have lost their connections too. Both are extended for a node that has recovered
	// from a long silence before. 0 means defaultRedial and defaultConfirmed.
	Redial, Confirmed time.Duration
	// Lease is how long a pilot without a hub is considered alive. See [Detector.Join]. 0 means
	// defaultLease.
	Lease time.Duration

	Seed uint64 // any number; staggers the timers of different nodes
}

// A Member is a node that the Detector tracks.
type Member struct {
	ID   wire.NodeID
	Role wire.Role
	Site string
	// Hub is the hub or launcher that serves a pilot and decides whether it is dead. It is zero for other
	// roles.
	Hub wire.NodeID
}

// A Send is a message for the transport. It goes over the link to the node if there is one. Otherwise it
// goes through hubs, by way of Relay if that is not zero.
type Send struct {
	To    wire.NodeID
	Relay wire.NodeID
	Msg   wire.Message
}

// A Batch is a group of nodes whose deaths are reported as one change.
type Batch struct {
	Nodes  []wire.NodeID // sorted
	Reason wire.Reason   // cause of the first death
}

// Effects are the messages to send and the events that a Detector reports.
type Effects struct {
	Sends []Send
	// Suspected lists watched members that have become silent or whose link has closed. Refuted lists
	// suspects that have been heard again.
	Suspected []wire.NodeID
	Refuted   []wire.NodeID
	// Deaths are final. They are not reported on pilots, only on their hubs and on launchers.
	Deaths []Batch
	// DeclaredDead reports that other nodes have declared this node dead.
	DeclaredDead bool
}

// Stats holds counters since the Detector was created.
type Stats struct {
	Suspicions uint64 // suspicions of nodes that this node watches
	Refuted    uint64
	Late       uint64 // times that this node's timer fired late
	Inquiries  uint64 // requests sent to other nodes to probe a suspected node
	Notices    uint64 // announcements of suspicions and deaths that this node originated
	Batches    uint64
}

// A Detector is one node's failure detector. Its methods must be called by one goroutine at a time, with a
// now that never decreases.
type Detector struct {
	cfg   Config
	fx    Effects
	stats Stats

	// time is the Detector's own clock. It follows the caller's clock, but omits the periods in which this
	// node was stalled.
	time time.Duration
	real time.Duration // like time, but includes up to maxCountedStall of each stall; see maxClosedTimeout
	last time.Duration // the caller's time at the last call
	due  time.Duration // the caller's time at which Tick is due

	scanAt          time.Duration
	healthChangedAt time.Duration // when health was last changed
	health          int32
	urgent          int32 // heartbeats still to send in quick succession, because this node was stalled
	inc             uint32
	probeSeq        uint64

	members     []*member               // sorted by ID
	index       map[wire.NodeID]*member // members by ID; nil while there are few
	watched     []*member               // the members that this node monitors, sorted by ID
	orphanAt    time.Duration           // at or before the earliest deadline of a pilot that has lost its hub; 0 means never
	links       links
	closedLinks []closedLink
	departed    nodeSet

	checks    []check
	inquiries []inquiry
	hubs      hubSet
	flood     *flood // state for forwarding announcements of suspicions and deaths; nil for a pilot
	batch     batches
}

// A member is the Detector's state for one node.
type member struct {
	Member
	inc              uint32
	linked           bool          // a link to the member is open
	unreachable      bool          // the member is a hub to which there is no route
	orphanTimeout    uint16        // seconds that the pilot has to reconnect after losing its hub; 0 means Config.Lease
	lastSeen         time.Duration // when the member was last heard, or when it joined
	lastSeenDirect   time.Duration // when the member was last heard over a link, not through other nodes
	beatAt           time.Duration
	lastBeatReceived time.Duration // on a pilot: when the last Beat came from this hub; 0 means never
	downAt           time.Duration // when the member's link closed; 0 if it has not
	orphanDeadline   time.Duration // when the member is declared dead for lack of a hub; 0 if it has one
	gap              *gap          // the longest silence that the member has recovered from; nil if it was never silent for long
	suspect          *suspicion
}

// A gap is the longest silence that a member has recovered from, and the time of the recovery.
type gap struct {
	silence time.Duration
	at      time.Duration
}

// decayed returns the length of the silence, reduced according to its age.
func (g *gap) decayed(now time.Duration) time.Duration {
	if g == nil {
		return 0
	}
	return max(g.silence-(now-g.at)/gapDecay, 0)
}

// A suspicion is the state of a suspected member.
type suspicion struct {
	probeAt    time.Duration
	probeSeq   uint64
	inquired   bool
	announced  bool
	accused    bool
	confirmed  []wire.NodeID
	closedAt   time.Duration // when the closed link was noticed, by Detector.real; 0 if it has not closed
	timedOutAt time.Duration // when the suspicion timed out; 0 if it has not
}

type closedLink struct {
	id wire.NodeID
	at time.Duration
}

// New returns a Detector without members.
func New(cfg Config, now time.Duration) *Detector {
	cfg.Period = cmp.Or(cfg.Period, defaultPeriod)
	cfg.Pause = cmp.Or(cfg.Pause, defaultPause)
	cfg.Redial = cmp.Or(cfg.Redial, defaultRedial)
	cfg.Confirmed = cmp.Or(cfg.Confirmed, defaultConfirmed)
	cfg.Lease = cmp.Or(cfg.Lease, defaultLease)
	d := &Detector{
		cfg:  cfg,
		time: 1, real: 1, last: now, due: now,
		probeSeq: cfg.Seed << 16,
	}
	if cfg.Role != wire.RolePilot {
		d.flood = new(flood)
	}
	d.scanAt = d.time + time.Duration(cfg.Seed%uint64(cfg.Period))
	d.hubs.join(cfg.ID, cfg.Role)
	d.finishCall()
	return d
}

// advanceClock advances the clocks at the start of every call. It measures how much time has passed, and
// for how much of it this node was stalled.
func (d *Detector) advanceClock(now time.Duration) {
	now = max(now, d.last)
	d.real += min(now-d.last, maxCountedStall)
	if late := now - d.due; late > timerTolerance {
		d.time += max(d.due+timerTolerance-d.last, 0)
		d.due = now
		d.stats.Late++
		if late > lateThreshold {
			d.worsenHealth(1)
		}
		if late > stallThreshold {
			d.worsenHealth(1)
			d.urgent, d.scanAt = beatsAfterStall, d.time
		}
	} else {
		d.time += now - d.last
	}
	d.last = now
}

// deadTimeout returns the length of silence after which a node is dead.
func (d *Detector) deadTimeout() time.Duration { return d.cfg.Pause + 3*d.cfg.Period }

// suspectTimeout returns the length of silence after which a healthy observer suspects a node.
func (d *Detector) suspectTimeout() time.Duration { return 6 * d.cfg.Period }

// worsenHealth raises this node's health score. Higher is worse.
func (d *Detector) worsenHealth(points int32) {
	d.health = min(d.health+points, wire.MaxHealth)
	d.healthChangedAt = d.time
}

// finishCall runs at the end of every call. It reports deaths, sends the notices that are due, and schedules
// the next Tick.
func (d *Detector) finishCall() {
	d.reportBatch()
	d.flush()
	next := d.scanAt
	if d.flood != nil && d.flood.wakeAt != 0 {
		next = min(next, d.flood.wakeAt)
	}
	if d.flood != nil && d.flood.draft != nil {
		next = min(next, d.flood.since+gatherDelay)
	}
	if at := d.batch.due(); at != 0 {
		next = min(next, at)
	}
	d.due = d.last + max(next-d.time, 1)
}

// Tick performs the work that is due. Call it at [Detector.Next]. Extra calls are harmless. A late call is
// taken as a sign that this node is overloaded or was suspended.
func (d *Detector) Tick(now time.Duration) {
	d.advanceClock(now)
	if d.time >= d.scanAt {
		d.scan()
	}
	d.finishCall()
}

// Next returns the time at which Tick should be called. It may change with every call to the Detector.
func (d *Detector) Next() time.Duration { return d.due }

// Ready returns the effects that have accumulated since the last call of Ready.
func (d *Detector) Ready() Effects {
	fx := d.fx
	d.fx = Effects{}
	return fx
}

// LinkUp records a new link to a node, which need not be a member. The caller must have authenticated the
// node's role.
func (d *Detector) LinkUp(now time.Duration, id wire.NodeID, role wire.Role) {
	d.advanceClock(now)
	d.links.add(id, role)
	d.closedLinks = slices.DeleteFunc(d.closedLinks, func(e closedLink) bool { return e.id == id })
	if d.departed.has(id) {
		d.send(id, &wire.Beat{Dead: true})
	}
	if role != wire.RolePilot && d.cfg.Role != wire.RolePilot {
		d.addFloodPeer(id)
	}
	if m := d.member(id); m != nil {
		m.linked = true
		m.downAt = 0
		m.beatAt = d.time
		d.markSeen(m)
		d.rewatch(m)
	}
	d.finishCall()
}

// LinkDown records that a link has closed.
func (d *Detector) LinkDown(now time.Duration, id wire.NodeID) {
	d.advanceClock(now)
	if d.links.role(id) == 0 {
		return
	}
	d.links.remove(id)
	d.removeFloodPeer(id)
	if len(d.closedLinks) >= maxClosedLinks {
		d.closedLinks = slices.Delete(d.closedLinks, 0, 1)
	}
	d.closedLinks = append(d.closedLinks, closedLink{id, d.time})
	if m := d.member(id); m != nil {
		m.linked = false
		m.downAt = d.time
		d.rewatch(m)
		d.scanAt = d.time
	}
	d.finishCall()
}

// NoteContact records that a message has arrived over the link to a node, which proves that the node is alive.
func (d *Detector) NoteContact(now time.Duration, id wire.NodeID) {
	d.advanceClock(now)
	if m := d.member(id); m != nil && m.linked {
		d.markSeen(m)
	}
}

// Receive handles a message from a node. The message arrives over the link to that node, or through hubs
// if it is a Beat. Receive returns false if the message does not belong to this protocol.
func (d *Detector) Receive(now time.Duration, from wire.NodeID, m wire.Message) bool {
	switch m := m.(type) {
	case *wire.Beat:
		d.advanceClock(now)
		d.handleBeat(from, m)
	case *wire.Inquiry:
		d.advanceClock(now)
		d.handleInquiry(from, m)
	case *wire.Finding:
		d.advanceClock(now)
		d.handleFinding(from, m)
	case *wire.Notices:
		d.advanceClock(now)
		d.handleNotices(from, m)
	default:
		return false
	}
	d.finishCall()
	return true
}

func (d *Detector) send(to wire.NodeID, m wire.Message) {
	d.fx.Sends = append(d.fx.Sends, Send{To: to, Msg: m})
}

// mix hashes an identity, which is a digest already, with a number.
func mix(id wire.NodeID, seed uint64) uint64 {
	x := binary.LittleEndian.Uint64(id[:8]) ^ binary.LittleEndian.Uint64(id[8:])*0x9e3779b97f4a7c15 ^ seed
	x ^= x >> 32
	x *= 0xd6e8feb86659fd93
	x ^= x >> 32
	x *= 0xd6e8feb86659fd93
	return x ^ x>>32
}

// A nodeSet is a set of at most maxDeparted nodes that evicts the oldest.
type nodeSet struct {
	set  map[wire.NodeID]bool
	list []wire.NodeID
}

func (s *nodeSet) has(id wire.NodeID) bool { return s.set[id] }

func (s *nodeSet) add(id wire.NodeID) {
	if s.set[id] {
		return
	}
	if s.set == nil {
		s.set = make(map[wire.NodeID]bool)
	}
	if len(s.list) >= maxDeparted {
		delete(s.set, s.list[0])
		s.list = slices.Delete(s.list, 0, 1)
	}
	s.set[id] = true
	s.list = append(s.list, id)
}

func (s *nodeSet) remove(id wire.NodeID) {
	if s.set[id] {
		delete(s.set, id)
		s.list = slices.DeleteFunc(s.list, func(x wire.NodeID) bool { return x == id })
	}
}
