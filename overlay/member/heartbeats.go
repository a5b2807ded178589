package member

import (
	"encoding/binary"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// spreadRound is the interval of a hub's rounds of pings at a large site. Each round pings some of the pilots.
const spreadRound = liveness.Period / 4

// Heartbeats sends and answers pings. From them it learns the round-trip times to neighbours, and how long ago a
// launcher was heard.
type Heartbeats struct {
	*linkTable
	routing *router
	watch   *watch
	peers   *peers

	roundAt mono.Instant // when the next round of pings is due
}

func (h *Heartbeats) init(now mono.Instant) {
	h.roundAt = now.Add(time.Duration(h.Config.Seed % uint64(h.watch.limit(liveness.Period))))
}

func (h *Heartbeats) next() mono.Instant {
	if !h.routing.relaying() {
		return h.watch.detector.Next()
	}
	return min(h.watch.detector.Next(), h.roundAt)
}

// tick checks the neighbours, and pings those whose turn has come.
func (h *Heartbeats) tick(now mono.Instant) {
	w := h.watch
	w.detector.Tick(now)
	if !h.routing.relaying() || now < h.roundAt {
		return
	}

	pilots := 0
	for _, l := range h.list {
		if l.Peer.Role == wire.RolePilot && h.pings(l) {
			pilots++
		}
	}
	period := liveness.PeriodFor(pilots)
	if h.Config.Role != wire.RolePilot {
		w.setPeriod(period)
	}

	round := w.limit(liveness.Period)
	if period > liveness.Period {
		round = w.limit(spreadRound)
	}
	h.roundAt = now.Add(round)

	for _, l := range h.list {
		if l.pingAt > now.Add(round/2) || !h.pings(l) {
			continue
		}
		l.pingAt = now.Add(w.limit(liveness.Period))
		l.promised = liveness.Period
		if l.Peer.Role == wire.RolePilot && period > liveness.Period {
			l.pingAt = nextTurn(now.Add(round/2), l.Peer.ID, w.limit(period))
			l.promised = period
		}
		h.ping(now, l.Peer.ID)
	}
}

// nextTurn returns the first time after the given one at which a node is pinged. The turns of different nodes
// are spread over the period.
func nextTurn(after mono.Instant, id wire.NodeID, period time.Duration) mono.Instant {
	const spread = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	hash := (binary.LittleEndian.Uint64(id[:8]) ^ binary.LittleEndian.Uint64(id[8:])) * spread
	phase := time.Duration(hash>>48) * period >> 16
	return after.Add(period).Add(-after.Add(phase).Elapsed() % period)
}

// pings reports whether this relay sends heartbeats over a link.
func (h *Heartbeats) pings(l *Link) bool {
	if h.Config.Role == wire.RolePilot {
		return h.routing.serves(l)
	}
	return !l.Routed || !h.peers.hasOwnHub(l)
}

// ping sends a heartbeat or a probe. If there is no link to the node, the transport tries to open one.
func (h *Heartbeats) ping(now mono.Instant, id wire.NodeID) {
	m := &wire.Ping{
		Seq:           uint64(now),
		Quiet:         h.Quiet(now),
		LauncherQuiet: h.launcherSilence(now),
	}
	if l := h.Link(id); l != nil {
		l.pingedAt = now
		m.Period = l.promised
	}
	h.Send(id, m)
}

// receivePing answers a ping. A pilot learns from it when its hub will be heard next.
func (h *Heartbeats) receivePing(now mono.Instant, l *Link, m *wire.Ping) {
	h.Send(l.Peer.ID, &wire.Pong{Seq: m.Seq})
	h.hubAlive(now, l, m.Quiet)
	if h.routing.isRelay(l) {
		h.launcherHeard = max(h.launcherHeard, now.Add(-m.LauncherQuiet))
	}
	if h.Config.Role != wire.RolePilot || l.Peer.Role == wire.RolePilot || m.Period == 0 {
		return
	}

	l.period = min(max(m.Period, liveness.Period), liveness.MaxPeriod)
	h.watch.update(now, l)

	longest := liveness.Period
	for _, id := range h.routing.locality.Hubs {
		longest = max(longest, h.Link(id).period)
	}
	h.watch.setPeriod(longest)
}

// receivePong handles the answer to the latest ping. The period of that ping applies only from now on,
// because the peer's silence until now is that of the previous period.
func (h *Heartbeats) receivePong(now mono.Instant, l *Link, m *wire.Pong) {
	if l.promised == 0 || m.Seq != uint64(l.pingedAt) {
		return
	}
	if l.period != l.promised {
		l.period = l.promised
		h.watch.update(now, l)
	}
	h.pong(now, l)
}

// pong updates the round-trip time of the link l when the answer to the latest ping arrives.
func (h *Heartbeats) pong(now mono.Instant, l *Link) {
	rtt := min(now.Sub(l.pingedAt), wire.MaxRTT*time.Millisecond)
	micros := max(1, uint32(rtt.Microseconds()))
	if l.rttMicros == 0 {
		l.rttMicros = micros
	}
	l.rttMicros = (7*l.rttMicros + micros + 4) / 8
	h.routing.measured(now, l, rtt)
}

// hubAlive postpones the time at which this node exits for lack of contact (see Config.Lease). The quiet
// argument is how long ago the neighbouring hub or launcher last heard from a launcher or from a primary.
func (h *Heartbeats) hubAlive(now mono.Instant, l *Link, quiet time.Duration) {
	contact := now.Add(-quiet)
	betweenHubs := l.Peer.Role == wire.RoleHub && h.Config.Role == wire.RoleHub
	mayBeEcho := betweenHubs && contact < h.lastContact.Add(echoTime)
	if l.Peer.Role != wire.RolePilot && !mayBeEcho {
		h.lastContact = max(h.lastContact, contact)
	}
}

// echoTime is how much newer than a hub's own last contact the report of another hub must be. A report seems newer
// by its time in transit, so hubs that repeated each other's reports would prolong their leases.
const echoTime = time.Second

// launcherSilence returns the time since a launcher was last heard, by this node or by its relays.
func (h *Heartbeats) launcherSilence(now mono.Instant) time.Duration {
	if h.Config.Role == wire.RoleLauncher {
		return 0
	}
	return min(now.Sub(max(h.launcherHeard, h.lastLauncherContact)), wire.MaxTime)
}

// IsLauncherSilent reports whether no launcher has been heard, directly or through hubs, for
// [liveness.SilentTimeout].
func (h *Heartbeats) IsLauncherSilent(now mono.Instant) bool {
	return h.launcherSilence(now) >= liveness.SilentTimeout(h.watch.period)
}
