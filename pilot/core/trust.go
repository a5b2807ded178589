package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// mayGrant returns the reason why this pilot must reject the workers that a node assigns in g, or "" if
// the node is authorized. m is the launcher's signed permission to manage the job. It came with the node's
// request for slots, and was verified with that request.
func (js *jobs) mayGrant(now time.Duration, from wire.NodeID, g *wire.Grant, m *wire.Mandate) string {
	switch {
	case js.overlay.RoleOf(from) == wire.RoleLauncher:
		return ""
	case m == nil || m.Node != from || m.Job != g.Job:
		return "the primary granted work without a launcher's mandate"
	case m.Until < js.overlay.Date(now):
		return "the primary's mandate has expired"
	case g.Size > m.Size || g.Workers[len(g.Workers)-1].Rank >= m.Size:
		return fmt.Sprintf("the primary granted more than the %d workers that its mandate allows", m.Size)
	case g.Program.Sum() != m.Program:
		return "the primary granted a program that its mandate does not allow"
	}
	return ""
}

// MayRead reports whether the node given by the parameter with may fetch files of a job from this node:
//   - A node that was assigned workers may fetch the job's inputs from the job's managing node.
//   - The managing node may fetch the output files of this node's workers.
//   - The hub that will manage a sweep may fetch its inputs from the launcher or from the pilots of its
//     site.
func (n *Node) MayRead(id wire.JobID, with wire.NodeID) bool {
	if p := n.jobs.primary(id); p != nil && (p.Granted(with) || p.appointer.appointed(n.overlay.Describe(with))) {
		return true
	}
	c := n.jobs.hostedJob(id)
	return c != nil && (c.MayRead(with) || c.IsSweep() && with == n.jobs.resultsHub())
}

// IsLauncherOf reports whether node is the launcher of a job that has work on this pilot.
func (n *Node) IsLauncherOf(id wire.JobID, node wire.NodeID) bool {
	c := n.jobs.hostedJob(id)
	return c != nil && c.Launcher() == node
}

// Runs reports whether this node manages the job, and a is a current attempt that runs on node.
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

// Mandate returns this launcher's signed permission for another node, given by the parameter to, to manage
// a job. The permission is valid for the duration last, and at most for [wire.MaxTime]. The other node
// submits the job with the permission in Spec.Mandate.
func (n *Node) Mandate(now time.Duration, to wire.NodeID, spec job.Spec, last time.Duration) (*wire.Mandate, error) {
	if n.overlay.Config.Role != wire.RoleLauncher {
		return nil, errors.New("only a launcher can authorize another node to manage a job")
	}
	spec, err := spec.Complete()
	if err != nil {
		return nil, err
	}
	m := &wire.Mandate{Node: to, Job: spec.ID, Program: spec.Program.Sum(), Size: uint32(spec.Want), Until: n.overlay.Date(now + min(last, wire.MaxTime)), By: n.overlay.Config.ID}
	n.overlay.Sign(m, &m.Author)
	return m, nil
}
