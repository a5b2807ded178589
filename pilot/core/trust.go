package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// mayGrant returns why a node may not have this pilot run what it grants, or "".
// The mandate is that of the advert which the pilot has claimed for, and was
// verified then.
func (js *jobs) mayGrant(now time.Duration, from wire.NodeID, g *wire.Grant, m *wire.Mandate) string {
	switch {
	case js.overlay.RoleOf(from) == wire.RoleLauncher:
		return ""
	case m == nil || m.Node != from || m.Job != g.Job:
		return "it grants work without a launcher's mandate"
	case m.Until < js.overlay.Date(now):
		return "its mandate has expired"
	case g.Size > m.Size || g.Workers[len(g.Workers)-1].Rank >= m.Size:
		return fmt.Sprintf("it grants work to more than the %d workers of its mandate", m.Size)
	case g.Program.Sum() != m.Program:
		return "it grants another program than its mandate names"
	}
	return ""
}

// MayRead reports whether a node may fetch files of a job from this one: its
// inputs from the primary, when the node was granted workers of it, and what
// workers here have left, when the node is the primary. The hub that will manage a sweep
// gets its inputs from the launcher, or from the pilots of its site.
func (n *Node) MayRead(id wire.JobID, with wire.NodeID) bool {
	if p := n.jobs.primary(id); p != nil && (p.Granted(with) || p.appointer.appointed(n.overlay.Describe(with))) {
		return true
	}
	c := n.jobs.hostedJob(id)
	return c != nil && (c.MayRead(with) || c.Sweeps() && with == n.jobs.resultsHub())
}

// Runs reports whether this node is the primary of a job, and another runs an attempt that counts.
func (n *Node) Runs(id wire.JobID, node wire.NodeID, a wire.Attempt) bool {
	p := n.jobs.primary(id)
	return p != nil && p.Runs(node, a)
}

// LocalKey is [job.Pilot.LocalKey] for the job of the key.
func (n *Node) LocalKey(key wire.Key) wire.Key {
	if c := n.jobs.hostedJob(key.Job); c != nil {
		return c.LocalKey(key)
	}
	return key
}

// Mandate lets another node manage a job for this launcher, for as long as given
// and no longer than [wire.MaxTime]: the node submits it with the mandate in the
// job's Spec.
func (n *Node) Mandate(now time.Duration, to wire.NodeID, spec job.Spec, last time.Duration) (*wire.Mandate, error) {
	if n.overlay.Config.Role != wire.RoleLauncher {
		return nil, errors.New("only a launcher can let another node manage a job")
	}
	spec, err := spec.Complete()
	if err != nil {
		return nil, err
	}
	m := &wire.Mandate{Node: to, Job: spec.ID, Program: spec.Program.Sum(), Size: uint32(spec.Want), Until: n.overlay.Date(now + min(last, wire.MaxTime)), By: n.overlay.Config.ID}
	n.overlay.Sign(m, &m.Author)
	return m, nil
}
