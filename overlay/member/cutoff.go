package member

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A remoteContact is the latest message that a launcher has received from another machine.
type remoteContact struct {
	at    mono.Instant
	awake mono.Instant // the same time on the clock of [liveness.Detector.Awake]
}

// maxOfflineDelay is the longest total silence before a launcher assumes that it is itself cut off, for example
// because the laptop's lid was closed or its network is down.
const maxOfflineDelay = 30 * time.Second

func (c *Config) offlineAfter() time.Duration { return min(maxOfflineDelay, c.Lease*2/3) }

// IsCutOff reports whether this node is a launcher that has heard from no other machine for so long that
// its own network is probably down. No peer is removed during that time, except after [Node.Expect].
func (n *Node) IsCutOff(now mono.Instant) bool { return n.peers.isCutOff(now) }

func (ps *peers) isCutOff(now mono.Instant) bool {
	mayBeCutOff := ps.Config.Role == wire.RoleLauncher && ps.Config.Alone > ps.Config.Lease
	return mayBeCutOff && now.Sub(ps.remote.at) >= ps.Config.offlineAfter() && ps.remainingAlone(now) > 0
}

// remainingAlone returns how much longer a launcher waits for its network. A sleep is no evidence that the other machines
// are gone, so it does not count. See TestLongSleepSparesWorker.
func (ps *peers) remainingAlone(now mono.Instant) time.Duration {
	return ps.Config.Alone - ps.watch.detector.Awake(now).Sub(ps.remote.awake)
}

// Online records that a launcher has reached another machine outside the session, so that it is not cut off.
func (n *Node) Online(now mono.Instant) { n.peers.recordRemoteContact(now) }

// recordRemoteContact records that a launcher has heard from another machine. If the launcher had been
// offline, each unreachable peer gets its whole time to reconnect again.
func (ps *peers) recordRemoteContact(now mono.Instant) {
	if ps.isCutOff(now) {
		for _, p := range ps.known {
			if p.lostAt != 0 {
				p.lostAt = max(p.lostAt, now.Add(cmp.Or(p.expected, ps.patience(p))))
			}
		}
	}
	ps.remote = remoteContact{at: now, awake: ps.watch.detector.Awake(now)}
}
