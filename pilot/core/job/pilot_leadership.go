package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Leader is a node that announces that it is the primary of a job: the launcher, or a manager.
type Leader struct {
	Node  wire.NodeID
	Order uint64       // the Order field of the leader's adverts; increases when the same node takes over again
	Place uint8        // position in the order of succession; 0 for a launcher
	By    wire.NodeID  // the launcher: Node itself, or the launcher that authorized Node
	Until mono.Instant // when the mandate for this node's site ends, on this node's clock

	Foreign bool // Node is a manager of another site

	// Source is the node of this node's site that has the job's files and packages while Node manages the job.
	// It is zero if there is none. Packages from another site could be another program.
	Source wire.NodeID
}

// Before reports whether l takes precedence over o when both are active.
func (l Leader) Before(o Leader) bool {
	return cmp.Or(cmp.Compare(l.Place, o.Place), l.Node.Compare(o.Node)) < 0
}

// silentBeats is the number of heartbeat intervals for which a pilot waits for its primary,
// before it switches to a node that is later in the order of succession.
const silentBeats = 2

// Precedes reports whether a node switches from its primary old, which has been silent for the given time, to l.
func (l Leader) Precedes(old Leader, silence, beat time.Duration) bool {
	if l.Node == old.Node {
		return l.Order >= old.Order
	}
	return l.Place == 0 || l.Before(old) || silence >= silentBeats*beat
}

// Latest records the newest advert from a job's launchers. Hubs store adverts and replay them to new neighbours,
// so only a newer advert counts as a heartbeat.
type Latest struct {
	epoch uint32
	seq   uint64
}

// ReplacedBy reports whether an advert comes from a launcher that has attached since the recorded advert.
func (l *Latest) ReplacedBy(ad *wire.Advert) bool { return ad.Epoch > max(1, l.epoch) }

// Advance reports whether a launcher's advert is newer than all earlier ones, and records it if so.
func (l *Latest) Advance(ad *wire.Advert) bool {
	if cmp.Or(cmp.Compare(ad.Epoch, l.epoch), cmp.Compare(ad.Seq, l.seq)) <= 0 {
		return false
	}
	*l = Latest{ad.Epoch, ad.Seq}
	return true
}

// PrimaryChange notifies the executor that a job has a different primary.
type PrimaryChange struct {
	Job      wire.JobID
	Launcher wire.NodeID // receives the workers' output
	Source   wire.NodeID // serves the job's packages, and the inputs of tasks; see [Leader]
}

// Managed reports whether the launcher is away.
func (c PrimaryChange) Managed() bool { return c.Source != c.Launcher }

// Leadership records which primary a pilot follows for one job, and when the job's lease ends there.
type Leadership struct {
	job           wire.JobID
	primary       wire.NodeID
	leader        Leader
	launcher      wire.NodeID
	latest        Latest
	primarySeenAt mono.Instant // when the last message from the primary arrived
	changes       uint32       // number of times that the primary has changed

	lease       time.Duration
	lastContact mono.Instant // time of the last message from the job's primary, from which the lease counts
	renewed     mono.Instant // when the job's primary last renewed the lease on this pilot
	ended       bool         // the lease has expired and the workers were stopped
}

// Primary returns the job's primary.
func (lead *Leadership) Primary() wire.NodeID { return lead.primary }

// NoteContact records that a message has arrived from the job's primary. The message extends the lease, unless
// that node only stands in for the launcher.
func (lead *Leadership) NoteContact(now mono.Instant) {
	lead.primarySeenAt = now
	if !lead.Managed() {
		lead.lastContact = now
		lead.ended = false
	}
}

// expires returns when the lease ends on this pilot if the job's primary remains silent.
func (lead *Leadership) expires() mono.Instant { return lead.lastContact.Add(lead.lease) }

// HasExpired reports whether the workers were stopped at the end of the lease, and the primary has been silent for at
// least the given time.
func (lead *Leadership) HasExpired(now mono.Instant, silence time.Duration) bool {
	return lead.ended && now.Sub(lead.lastContact) >= silence
}

// SetLease sets how long workers continue without a heartbeat from the job's primary.
func (lead *Leadership) SetLease(lease time.Duration) { lead.lease = lease }

// Launcher returns the node that receives the job's results.
func (lead *Leadership) Launcher() wire.NodeID { return lead.launcher }

// Managed reports whether the primary is a manager.
func (lead *Leadership) Managed() bool { return lead.leader.Place > 0 }

// HasForeignManager reports whether the primary is a manager of another site.
func (lead *Leadership) HasForeignManager() bool { return lead.leader.Foreign }

// HasChangedPrimary reports whether the pilot has followed more than one primary.
func (lead *Leadership) HasChangedPrimary() bool { return lead.changes > 0 }

// holders returns the nodes from which the workers of a gang get their files, given the ones that the primary has
// named. The digests in the mandate protect the files, so a manager of any site may serve them.
func (lead *Leadership) holders(named []wire.NodeID) []wire.NodeID {
	if !lead.Managed() {
		return named
	}
	return slices.Compact([]wire.NodeID{cmp.Or(lead.leader.Source, lead.primary), lead.primary})
}

// follow handles the advert of a leader l, and reports whether the job has a new primary.
func (lead *Leadership) follow(now mono.Instant, l Leader, ad *wire.Advert, fx *Effects) bool {
	replayed := l.Place == 0 && !lead.latest.Advance(ad)
	if replayed || !l.Precedes(lead.leader, now.Sub(lead.primarySeenAt), ad.Beat) {
		return false
	}

	change := l.Node != lead.primary || (l.Place > 0 && l.Order > lead.leader.Order)
	newSource := l.Place > 0 && l.Source != lead.leader.Source
	lead.leader = l
	lead.primary = l.Node
	lead.NoteContact(now)
	if l.Place == 0 {
		lead.launcher = l.Node
	} else {
		lead.lastContact = max(lead.lastContact, l.Until.Add(-lead.lease))
	}

	if change || newSource {
		fx.PrimaryChanges = append(fx.PrimaryChanges, PrimaryChange{lead.job, lead.launcher, l.Source})
	}
	if change {
		lead.changes++
	}
	return change
}
