package liveness

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults for the fields of [Config].
const (
	defaultPeriod    = 400 * time.Millisecond
	defaultPause     = 8 * time.Second
	defaultRedial    = 4 * time.Second
	defaultConfirmed = 2500 * time.Millisecond
	defaultLease     = 10 * time.Minute
)

// observerCount is the number of pilots that are asked to probe a pilot that may be dead, and the number
// of hubs that monitor a hub (K in the paper on the Rapid membership protocol). Other hubs agree that a
// hub is dead once highWatermark out of every 8 of its monitors consider it dead (H in that paper).
const (
	observerCount = 8
	highWatermark = 6
)

// Limits of a Detector.
const (
	maxMembers     = 64 << 10
	maxDeparted    = 1024 // maximum number of dead or departed nodes that are remembered
	maxClosedLinks = 64   // closed links that are remembered
)

// Timing constants of failure detection that do not depend on the [Config].
const (
	timerTolerance       = 50 * time.Millisecond  // how late this node's timer may fire before the delay counts as a stall of this node
	lateThreshold        = 250 * time.Millisecond // a timer that fires later than this adds one point to this node's overload score (Detector.health)
	stallThreshold       = time.Second            // a timer that fires later than this adds a second point to this node's overload score (Detector.health)
	recoveryInterval     = 2 * time.Second        // time after which this node's overload score (Detector.health) drops by one point
	slowBeatInterval     = 2 * time.Second        // interval of heartbeats from a hub to a pilot, and from a pilot to a hub other than its own
	routedProbeInterval  = 2 * time.Second        // interval of liveness probes, sent through other hubs, to a hub that this node has no link to
	suspectProbeInterval = time.Second            // interval of probes to a node that is suspected of being dead
	beatsAfterStall      = 3                      // number of heartbeats sent in quick succession after this node was suspended or overloaded
	fastScanInterval     = 100 * time.Millisecond // interval at which monitored nodes are checked while any is suspected of being dead
	gapDecay             = 16                     // the recorded longest silence of a node shrinks by the time since then divided by this number
	maxIndirectTime      = time.Minute            // how long a pilot that its hub does not hear counts as alive because other pilots report hearing it
	closedLinkTTL        = 30 * time.Second       // how long a closed link counts as evidence that the peer is dead
	maxClosedTimeout     = 8 * time.Second        // longest timeout to which overload of this node can extend the wait for a peer whose link has closed
	maxCountedStall      = time.Second            // how much of one period in which this node did not run counts towards maxClosedTimeout
	batchWait            = 500 * time.Millisecond // how long declaring a node dead waits for other suspected nodes that are about to time out
	mergeWait            = time.Second            // longest delay in reporting dead nodes while other nodes are still suspected, so that all deaths are reported together
)

// Config configures a [Detector].
type Config struct {
	ID   wire.NodeID
	Role wire.Role
	Site string

	// Period is the interval of heartbeats from a pilot to its hub, and between hubs. 0 means
	// defaultPeriod. With more than half a second, one lost heartbeat is enough for nodes that died together
	// to be reported separately.
	Period time.Duration
	// Pause is how long a live node may be completely silent. A node that is silent for Pause plus three
	// Periods is declared dead. 0 means defaultPause.
	Pause time.Duration
	// Redial is how long a node whose connection has closed has to reconnect before it is declared dead.
	// Confirmed is the shorter time that applies when other nodes have also lost their connections to it.
	// Both are extended for a node that has recovered from a long silence before. 0 means defaultRedial
	// and defaultConfirmed.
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

// A Send is a message for the transport. It goes over the link to the recipient if there is one. Otherwise
// it goes through hubs, starting with the hub in the Relay field if that is not zero.
type Send struct {
	To    wire.NodeID
	Relay wire.NodeID
	Msg   wire.Message
}

// A Batch is a group of nodes whose deaths are reported as one change.
type Batch struct {
	Nodes  []wire.NodeID // sorted
	Reason wire.Reason   // why the first of the nodes was declared dead
}

// Effects are the messages to send and the events that a Detector reports.
type Effects struct {
	Sends []Send
	// Suspected lists monitored nodes that may be dead, because they have become silent or their link has
	// closed. Refuted lists such nodes that have been heard again.
	Suspected []wire.NodeID
	Refuted   []wire.NodeID
	// Deaths lists groups of nodes that have been declared dead, which is final. Only the Detectors of
	// hubs and launchers report deaths.
	Deaths []Batch
	// DeclaredDead reports that other nodes have declared this node dead.
	DeclaredDead bool
}

// Stats holds counters since the Detector was created.
type Stats struct {
	Suspicions uint64 // times that this node suspected a monitored node of being dead
	Refuted    uint64
	Late       uint64 // times that this node's timer fired late
	Inquiries  uint64 // requests sent to other nodes to probe a suspected node
	Notices    uint64 // announcements of suspected and dead nodes that this node originated
	Batches    uint64
}

// A Detector is one node's failure detector. Its methods must be called by one goroutine at a time, and
// their now argument must never decrease.
type Detector struct {
	cfg   Config
	fx    Effects
	stats Stats

	// time is the Detector's own clock. It follows the caller's clock, but omits the periods in which this
	// node was stalled.
	time time.Duration
	real time.Duration // like the time field, but includes up to maxCountedStall of each period in which this node did not run; see maxClosedTimeout
	last time.Duration // the now argument of the latest call to the Detector
	due  time.Duration // when Tick should be called next, by the caller's clock

	scanAt          time.Duration
	healthChangedAt time.Duration // when the health field, this node's overload score, last changed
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
	flood     *flood // state for forwarding announcements of suspected and dead nodes; nil for a pilot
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
	lastBeatReceived time.Duration // on a pilot: when the last heartbeat came from this hub; 0 means never
	downAt           time.Duration // when the member's link closed; 0 if it has not
	orphanDeadline   time.Duration // when this pilot, which has lost its hub, is declared dead unless it finds another; 0 if it has a hub
	gap              *gap          // the longest silence that the member has recovered from; nil if it was never silent for long
	suspect          *suspicion
}

// A gap is the longest time that a node was silent before it was heard again, and when that silence ended.
type gap struct {
	silence time.Duration
	at      time.Duration
}

// decayed returns the length of a node's longest past silence, reduced by 1/gapDecay of the time since it
// ended.
func (g *gap) decayed(now time.Duration) time.Duration {
	if g == nil {
		return 0
	}
	return max(g.silence-(now-g.at)/gapDecay, 0)
}

// A suspicion is the state of a node that is suspected of being dead.
type suspicion struct {
	probeAt    time.Duration
	probeSeq   uint64
	inquired   bool
	announced  bool
	accused    bool
	confirmed  []wire.NodeID
	closedAt   time.Duration // when this node noticed that the suspected node's link had closed, by the clock Detector.real; 0 if it has not closed
	timedOutAt time.Duration // when the suspected node's time to prove that it is alive ran out; 0 if it has not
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

// advanceClock measures how much time has passed since the Detector was last called, and for how much of it
// this node was stalled. Every method that is given the current time calls it first.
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

// suspectTimeout returns the length of silence after which another node is suspected of being dead, if
// this node is not overloaded.
func (d *Detector) suspectTimeout() time.Duration { return 6 * d.cfg.Period }

// worsenHealth raises this node's overload score, d.health. A higher score makes this node wait longer
// before it considers other nodes dead.
func (d *Detector) worsenHealth(points int32) {
	d.health = min(d.health+points, wire.MaxHealth)
	d.healthChangedAt = d.time
}

// finishCall runs at the end of every call to the Detector. It reports dead nodes, sends the announcements
// of suspected and dead nodes that are due, and schedules the next Tick.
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

// Ready returns the messages to send and the events that have accumulated since the last call of Ready.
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

// Silence returns the time since a member was last heard, without the periods in which this node was
// stalled. It returns false if the node is not a member.
func (d *Detector) Silence(now time.Duration, id wire.NodeID) (time.Duration, bool) {
	d.advanceClock(now)
	m := d.member(id)
	if m == nil {
		return 0, false
	}
	return d.time - m.lastSeen, true
}

// Receive handles a failure-detection message from a node. The message arrives over the link to that node;
// a heartbeat may also arrive through hubs. Receive returns false for any other kind of message.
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

// mix hashes a node ID, which is already a digest, together with seed.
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
