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

// A notice is repeated at these ages, because a link loses messages when it moves to a new connection. Without the
// repetitions, the nodes behind that link would never learn of the death. See TestLostNoticeIsRepeated.
const (
	firstRepeat = liveness.Period
	lastRepeat  = 4 * liveness.Period
)

// Repetitions are sent in batches. A hub receives the stored notices of a new neighbour together, so their repetitions
// are due together. Without batches, it would send each of its pilots up to maxLogged messages at once.
// See TestRepeatedNoticesArePaced.
const (
	repeatBatch = 4 // notices
	repeatPause = 50 * time.Millisecond
)

// notices floods the announcements of dead nodes to all nodes except guests, because any of them may manage
// a job. The origin of a notice is the node that has detected the deaths and signed it. Its subjects are the dead nodes.
type notices struct {
	*linkTable

	seq      uint64         // sequence number of this node's last own notice
	log      []loggedNotice // the notices that this node has sent or forwarded, oldest first
	origins  map[wire.NodeID]*origin
	repeatAt mono.Instant // when the next repetition is due; 0 if no notice is to be repeated
}

// A loggedNotice is a notice that is stored for its repetitions and for new neighbours.
type loggedNotice struct {
	*wire.Notice
	at       mono.Instant // when this node first sent it
	repeatAt mono.Instant // 0 after the last repetition
}

// An origin records the notices that have arrived from one node.
type origin struct {
	newest uint64
	seen   uint64 // bit i is set if notice newest-i has arrived
	limit  Bucket
}

// has reports whether a notice has arrived before, or is too old to tell. A nil origin has no notices.
func (o *origin) has(seq uint64) bool {
	if o == nil || seq > o.newest {
		return false
	}

	age := o.newest - seq
	if age >= seqWindow {
		return true
	}
	return o.seen&(1<<age) != 0
}

// add records the arrival of a notice.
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

// accept reports whether a notice that has arrived over l is new, authentic and within its origin's rate. If so, it
// records the notice as seen. A notice that exceeds the rate is not recorded, so a repetition can still be accepted.
func (ns *notices) accept(now mono.Instant, l *Link, m *wire.Notice) bool {
	o := ns.origins[m.Origin]
	isDuplicate := m.Origin == ns.Config.ID || o.has(m.Seq)
	if isDuplicate {
		return false
	}
	if !ns.SignedBy(now, l, m.Origin, m.Author, m) {
		return false
	}

	if o == nil {
		o = ns.addOrigin(now, m.Origin)
	}
	if !o.limit.Take(now, noticeRate, noticeBurst) {
		return false
	}
	o.add(m.Seq)
	return true
}

// addOrigin starts the record of a new origin. If the table is full, it first forgets all others.
func (ns *notices) addOrigin(now mono.Instant, id wire.NodeID) *origin {
	if ns.origins == nil || len(ns.origins) >= maxOrigins {
		ns.origins = make(map[wire.NodeID]*origin)
	}

	o := &origin{limit: NewBucket(noticeBurst, now)}
	ns.origins[id] = o
	return o
}

// forward sends a notice to the neighbours except the one that it came from, logs it, and schedules its repetition.
func (ns *notices) forward(now mono.Instant, m *wire.Notice, from wire.NodeID) {
	ns.flood(m, from)

	repeatAt := now.Add(firstRepeat)
	ns.log = append(ns.log, loggedNotice{Notice: m, at: now, repeatAt: repeatAt})
	ns.repeatAt = earlier(ns.repeatAt, repeatAt)
	ns.trimLog()
}

// trimLog drops the oldest notices, so that the log is within maxLogged and maxLoggedDead.
func (ns *notices) trimLog() {
	count := 0
	subjects := 0
	for i, x := range slices.Backward(ns.log) {
		count++
		subjects += len(x.Dead)
		if count > maxLogged || subjects > maxLoggedDead {
			ns.log = slices.Delete(ns.log, 0, i+1)
			return
		}
	}
}

// flood sends a notice over all direct links, except those to its origin and to the given node.
func (ns *notices) flood(m *wire.Notice, except wire.NodeID) {
	for _, l := range ns.list {
		hasNotice := l.Peer.ID == except || l.Peer.ID == m.Origin
		if !l.Routed && !hasNotice {
			ns.Send(l.Peer.ID, m)
		}
	}
}

// tick repeats one batch of the notices that are due, and schedules the next repetition.
func (ns *notices) tick(now mono.Instant) {
	if !isDue(now, ns.repeatAt) {
		return
	}

	ns.repeatAt = 0
	repeated := 0
	for i := range ns.log {
		x := &ns.log[i]
		if isDue(now, x.repeatAt) {
			if repeated == repeatBatch {
				ns.repeatAt = now.Add(repeatPause)
				return
			}
			ns.repeat(now, x)
			repeated++
		}
		ns.repeatAt = earlier(ns.repeatAt, x.repeatAt)
	}
}

// isDue reports whether a deadline is set and has been reached.
func isDue(now, deadline mono.Instant) bool { return deadline != 0 && now >= deadline }

// repeat sends a logged notice again. It schedules the last repetition, unless the time for that has come already.
func (ns *notices) repeat(now mono.Instant, x *loggedNotice) {
	ns.flood(x.Notice, x.Origin)

	x.repeatAt = x.at.Add(lastRepeat)
	if now >= x.repeatAt {
		x.repeatAt = 0
	}
}

// replayNotices sends a new neighbour the notices that it may have missed, once for each direct link. It omits a notice
// whose subjects have all returned. Without the replay, a site that was cut off when a pilot died would never learn of
// that. See TestDeathDuringPartition.
//
// It is called for the neighbour's Hello message, and not when the link opens. A hub has by then reported the results
// that it holds. Otherwise a returning launcher would first hear of a pilot's death, discard the results that the pilot
// has left at the hub, and run the work again. See handover_killed.txt in TestScenarios of pilot/core.
func (n *Node) replayNotices(now mono.Instant, l *Link) {
	if l.Routed || l.replayed {
		return
	}
	l.replayed = true

	maxAge := recentNotice
	if l.Peer.Role != wire.RolePilot || n.mayManage(l) {
		maxAge = logTTL
	}

	for _, x := range n.notices.log {
		if now.Sub(x.at) >= maxAge {
			continue
		}
		if slices.ContainsFunc(x.Dead, n.peers.departed.has) {
			n.Send(l.Peer.ID, x.Notice)
		}
	}
}

// receiveNotice handles another node's announcement of dead nodes. It removes the subjects whose deaths it believes,
// and probes the doubtful ones. A relay then forwards the notice, whether or not it believes it.
func (n *Node) receiveNotice(now mono.Instant, l *Link, m *wire.Notice) {
	if l.Routed {
		return
	}
	if !n.notices.accept(now, l, m) {
		return
	}

	fromPilot := m.Author.Role == wire.RolePilot
	var dead []wire.NodeID
	isNews := false // a subject was neither known to be gone, nor challenged already
	for _, id := range m.Dead {
		subject := n.peers.describe(id)
		if id == n.Config.ID || subject.Role == wire.RoleLauncher {
			continue // no notice removes this node or a launcher
		}

		if n.peers.departed.has(id) {
			// Report the death again when a hub or launcher confirms it. A pilot's second hub may announce it just before
			// its own hub does, and a manager acts only on the notice of the pilot's own site. Without the second event,
			// the workers would not be replaced until the launcher returns. See the case "the manager sees a death before
			// the pilot's own hub" of TestGangWithoutLauncher.
			if !fromPilot && n.Config.Role != wire.RoleLauncher {
				dead = append(dead, id)
			}
			continue
		}

		if !n.watch.detector.IsChallenged(id) {
			isNews = true
		}
		switch n.respondTo(m, subject) {
		case ignoreNotice:
			// The subject remains a member.
		case believeNotice:
			dead = append(dead, id)
		case probeBriefly:
			n.probeSubject(now, id, m.Reason, liveness.SuspectTimeout(liveness.Period))
		case probeUntilSilent:
			n.probeSubject(now, id, m.Reason, liveness.SilentTimeout(liveness.Period))
		}
	}
	n.peers.died(now, dead, m.Reason, decidingSite(m.Author.Role, m.Author.Site))

	// When a hub dies, each of its pilots announces that. One of those notices is enough for the other nodes.
	isRedundant := fromPilot && !isNews
	if n.Relaying() && !isRedundant {
		n.notices.forward(now, m, l.Peer.ID)
	}
}

// A noticeResponse is the action that a node takes for one subject of a notice.
type noticeResponse int

const (
	ignoreNotice     noticeResponse = iota
	believeNotice                   // the subject is dead
	probeBriefly                    // the subject is dead unless it answers within [liveness.SuspectTimeout]
	probeUntilSilent                // the subject is dead unless it answers within [liveness.SilentTimeout]
)

// respondTo decides how far this node trusts a notice about a subject that it does not know to be gone.
func (n *Node) respondTo(m *wire.Notice, subject wire.Peer) noticeResponse {
	// The node that serves a pilot decides for itself. If it believed an earlier notice of another node, it would send
	// none of its own. The launcher ignores that other node, and would wait for the pilot's jobs forever.
	// See TestSecondHubNoticesDeathFirst.
	if n.watch.detector.Supervises(subject.ID) {
		return ignoreNotice
	}

	// A pilot that has moved to another hub is not dead, whatever its previous hub says. But this node may be wrong about
	// the move: the pilot returns to the hub of its own site, and a late report of the other hub says that it is still
	// there. When the pilot dies, only its own hub announces that. Without the probe, the death would be missed.
	// See TestDeathAfterLateReportOfSecondHub.
	if n.peers.servedByOtherHub(subject.ID, m.Origin) {
		if isHubOfSite(m.Author, subject.Site) {
			return probeUntilSilent
		}
		return ignoreNotice
	}

	if n.peers.isResponsible(m.Origin, m.Author, subject) {
		return believeNotice
	}

	// Any other origin may be mistaken or hostile. If every node believed it, one site could remove the pilots of
	// another. A launcher therefore ignores it, and a node with a link to the subject checks. See TestFalseDeathReport.
	if n.Config.Role == wire.RoleLauncher {
		return ignoreNotice
	}
	if n.Link(subject.ID) != nil {
		return probeBriefly
	}

	// This node cannot check, and a pilot without a hub has only its neighbours to announce its death.
	// See TestKilledPilotWithoutHub.
	return believeNotice
}

// probeSubject declares the subject of another node's notice dead, unless it answers in time. This node then sends no
// notice of its own.
func (n *Node) probeSubject(now mono.Instant, id wire.NodeID, reason wire.Reason, within time.Duration) {
	n.watch.detector.Challenge(now, id, liveness.Challenge{Within: within, Reason: reason, Probe: true, Hearsay: true})
}

func isHubOfSite(author *wire.Author, site string) bool {
	return author.Role == wire.RoleHub && author.Site == site
}

// isResponsible reports whether the origin of a notice has the authority to declare p dead. A launcher has it for
// every node. For a pilot, so has a hub of its site, and the node that relays for it.
func (ps *peers) isResponsible(origin wire.NodeID, author *wire.Author, p wire.Peer) bool {
	if author.Role == wire.RoleLauncher {
		return true
	}
	if p.Role != wire.RolePilot {
		return false
	}
	if isHubOfSite(author, p.Site) {
		return true
	}

	// The relay is the node that has reported the pilot, or the first hub that the pilot itself lists.
	if known := ps.known[p.ID]; known != nil && known.via == origin {
		return true
	}
	l := ps.Link(p.ID)
	if l == nil || len(l.hubs) == 0 {
		return false
	}
	return l.hubs[0] == origin
}

// decidingSite returns [PeersDown].DecidingSite for the decision of a node with the given role and site.
func decidingSite(role wire.Role, site string) string {
	if role == wire.RoleLauncher {
		return ""
	}
	return site
}

// died removes nodes that were declared dead, and reports them in one event. The site is a result of [decidingSite].
// Their links are marked, so that a node that is heard again can be restored; see [Node.revive].
func (ps *peers) died(now mono.Instant, ids []wire.NodeID, reason wire.Reason, site string) {
	for _, id := range ids {
		if l := ps.Link(id); l != nil {
			l.dead = true
		}
	}
	ps.remove(now, ids, ps.Config.ID, PeersDown{Reason: reason, DecidingSite: site}, false)
}
