package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the notices of dead nodes.
const (
	maxLogged     = 128               // notices that are stored for new neighbours
	maxLoggedDead = 16 * wire.MaxDead // nodes in those notices; they must fit into the queue of a link
	logTTL        = 30 * time.Minute  // age up to which notices are sent to a new neighbour that may manage jobs
	recentNotice  = time.Minute       // the same for any other pilot
	maxOrigins    = 8192              // origins whose sequence numbers are stored
	seqWindow     = 64                // a notice this far behind its origin's newest counts as seen

	noticeRate  = float32(2 * time.Second / liveness.ScanInterval) // notices per second from one origin
	noticeBurst = maxLogged
)

// A notice is repeated at these ages, because a link loses messages when it moves to a new connection.
const (
	firstRepeat = liveness.Period
	lastRepeat  = 4 * liveness.Period
)

// Repetitions are sent in batches. Notices that a new neighbour has replayed are all due together, and a hub
// sends each of them to all its pilots.
const (
	repeatBatch = 4 // notices
	repeatPause = 50 * time.Millisecond
)

// notices floods the announcements of dead nodes to all nodes except guests, because any of them may manage
// a job.
type notices struct {
	*linkTable

	seq      uint64
	log      []loggedNotice // the notices that this node has sent or forwarded, oldest first
	origins  map[wire.NodeID]*origin
	repeatAt mono.Instant // 0 if no notice is to be repeated
}

type loggedNotice struct {
	*wire.Notice
	at       mono.Instant
	repeatAt mono.Instant // 0 after the last repetition
}

// An origin records the notices that have arrived from one node.
type origin struct {
	newest uint64
	seen   uint64 // bit i is set if notice newest-i has arrived
	limit  Bucket
}

func (o *origin) has(seq uint64) bool {
	if o == nil || seq > o.newest {
		return false
	}
	age := o.newest - seq
	return age >= seqWindow || o.seen&(1<<age) != 0
}

func (o *origin) add(seq uint64) {
	if seq > o.newest {
		o.seen <<= seq - o.newest
		o.newest = seq
	}
	o.seen |= 1 << (o.newest - seq)
}

// announce floods this node's own decision that nodes are dead.
func (ns *notices) announce(now mono.Instant, dead []wire.NodeID, reason wire.Reason) {
	for part := range slices.Chunk(dead, wire.MaxDead) {
		ns.seq++
		m := &wire.Notice{Origin: ns.Config.ID, Seq: ns.seq, Dead: part, Reason: reason}
		ns.Sign(m, &m.Author)
		ns.forward(now, m, ns.Config.ID)
	}
}

// accept reports whether a notice that has arrived over l is new, authentic and within its origin's rate.
func (ns *notices) accept(now mono.Instant, l *Link, m *wire.Notice) bool {
	o := ns.origins[m.Origin]
	if m.Origin == ns.Config.ID || o.has(m.Seq) || !ns.SignedBy(now, l, m.Origin, m.Author, m) {
		return false
	}

	if o == nil {
		if ns.origins == nil || len(ns.origins) >= maxOrigins {
			ns.origins = make(map[wire.NodeID]*origin)
		}
		o = &origin{limit: NewBucket(noticeBurst, now)}
		ns.origins[m.Origin] = o
	}
	if !o.limit.Take(now, noticeRate, noticeBurst) {
		return false
	}
	o.add(m.Seq)
	return true
}

// forward sends a notice to the neighbours except the one that it came from, and logs it.
func (ns *notices) forward(now mono.Instant, m *wire.Notice, from wire.NodeID) {
	ns.flood(m, from)
	ns.log = append(ns.log, loggedNotice{m, now, now.Add(firstRepeat)})
	ns.repeatAt = earlier(ns.repeatAt, now.Add(firstRepeat))

	dead := 0
	for i, x := range slices.Backward(ns.log) {
		dead += len(x.Dead)
		if dead > maxLoggedDead || len(ns.log)-i > maxLogged {
			ns.log = slices.Delete(ns.log, 0, i+1)
			break
		}
	}
}

func (ns *notices) flood(m *wire.Notice, except wire.NodeID) {
	for _, l := range ns.list {
		if !l.Routed && l.Peer.ID != except && l.Peer.ID != m.Origin {
			ns.Send(l.Peer.ID, m)
		}
	}
}

// tick repeats one batch of the notices that are due.
func (ns *notices) tick(now mono.Instant) {
	if ns.repeatAt == 0 || now < ns.repeatAt {
		return
	}

	ns.repeatAt = 0
	repeated := 0
	for i := range ns.log {
		x := &ns.log[i]
		if x.repeatAt != 0 && now >= x.repeatAt {
			if repeated == repeatBatch {
				ns.repeatAt = now.Add(repeatPause)
				return
			}
			repeated++

			ns.flood(x.Notice, x.Origin)
			x.repeatAt = x.at.Add(lastRepeat)
			if now >= x.repeatAt {
				x.repeatAt = 0
			}
		}
		ns.repeatAt = earlier(ns.repeatAt, x.repeatAt)
	}
}

// replayNotices sends a new neighbour the notices that it may have missed, unless all their subjects have
// returned. It is called for the neighbour's Hello message. A hub has by then reported the results that it holds,
// so a returning launcher does not lose them with their pilots.
func (n *Node) replayNotices(now mono.Instant, l *Link) {
	if l.Routed || l.replayed {
		return
	}
	l.replayed = true

	age := recentNotice
	if l.Peer.Role != wire.RolePilot || n.mayManage(l) {
		age = logTTL
	}
	for _, x := range n.notices.log {
		if now.Sub(x.at) < age && slices.ContainsFunc(x.Dead, n.peers.departed.has) {
			n.Send(l.Peer.ID, x.Notice)
		}
	}
}

// receiveNotice handles another node's announcement of dead nodes.
//
// A node believes a launcher, and the relay that is responsible for a pilot. Any other origin is only a
// witness, and may be hostile. A launcher ignores witnesses. Other nodes believe them unless they have a link
// to the subject, over which it answers.
//
// The node that judges a pilot ignores all notices about it, because the launcher needs that node's own notice.
//
// A death is reported again when a hub or launcher confirms it. The first report may have come from a witness, and a
// manager replaces workers only on the decision of their own site.
func (n *Node) receiveNotice(now mono.Instant, l *Link, m *wire.Notice) {
	if l.Routed || !n.notices.accept(now, l, m) {
		return
	}

	challenge := func(id wire.NodeID, within time.Duration) {
		n.watch.detector.Challenge(now, id, liveness.Challenge{Within: within, Reason: m.Reason, Probe: true, Hearsay: true})
	}

	var dead []wire.NodeID
	isNews := false
	for _, id := range m.Dead {
		link := n.Link(id)
		p := n.peers.describe(id)
		if id == n.Config.ID || p.Role == wire.RoleLauncher {
			continue
		}
		if n.peers.departed.has(id) {
			if m.Author.Role != wire.RolePilot && n.Config.Role != wire.RoleLauncher {
				dead = append(dead, id)
			}
			continue
		}
		isNews = isNews || !n.watch.detector.IsChallenged(id)

		switch {
		case n.watch.detector.Judges(id):
		case n.peers.servedByOtherHub(id, m.Origin):
			// The pilot may have returned to its own hub since the other hub's report. No second notice would follow.
			if m.Author.Role == wire.RoleHub && m.Author.Site == p.Site {
				challenge(id, liveness.SilentTimeout(liveness.Period))
			}
		case n.peers.isResponsible(m.Origin, m.Author, p):
			dead = append(dead, id)
		case n.Config.Role == wire.RoleLauncher:
		case link == nil:
			dead = append(dead, id)
		default:
			challenge(id, liveness.SuspectTimeout(liveness.Period))
		}
	}
	n.peers.died(now, dead, m.Reason, judgeAt(m.Author.Role, m.Author.Site))

	// All pilots of a hub are witnesses of its death, and one of their notices is enough.
	if n.Relaying() && (isNews || m.Author.Role != wire.RolePilot) {
		n.notices.forward(now, m, l.Peer.ID)
	}
}

// isResponsible reports whether the origin of a notice has the authority to declare p dead.
func (ps *peers) isResponsible(origin wire.NodeID, author *wire.Author, p wire.Peer) bool {
	switch {
	case author.Role == wire.RoleLauncher:
		return true
	case p.Role != wire.RolePilot:
		return false
	case author.Role == wire.RoleHub && author.Site == p.Site:
		return true
	}

	if known := ps.known[p.ID]; known != nil && known.via == origin {
		return true
	}
	l := ps.Link(p.ID)
	return l != nil && len(l.hubs) > 0 && l.hubs[0] == origin
}

// judgeAt returns [PeersDown].Judge for the decision of a node with the given role and site.
func judgeAt(role wire.Role, site string) string {
	if role == wire.RoleLauncher {
		return ""
	}
	return site
}

// died removes nodes that were declared dead, and reports them in one event.
func (ps *peers) died(now mono.Instant, ids []wire.NodeID, reason wire.Reason, judge string) {
	for _, id := range ids {
		if l := ps.Link(id); l != nil {
			l.dead = true
		}
	}
	ps.remove(now, ids, ps.Config.ID, PeersDown{Reason: reason, Judge: judge}, false)
}
