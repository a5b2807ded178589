package launcher

import (
	"context"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Event implements [agent.Home]: it turns what the primary tells into what the
// user is told.
func (s *session) Event(e core.Event) {
	switch e := e.(type) {
	case core.PeerUp:
		s.supply.PeerUp(e.Peer)
		if e.Peer.Role != wire.RoleLauncher {
			s.events.Emit(runs.PilotChanged{Site: e.Peer.Site, Node: e.Peer.ID.String(), Name: e.Peer.Name, Role: e.Peer.Role.String(), State: "up", Slots: int(e.Peer.Offer.Slots), Cores: int(e.Peer.Offer.Cores)})
		}
	case core.PeersDown:
		for _, j := range s.all() {
			j.checkpoints.Down(e.Peers)
		}
		for _, p := range e.Peers {
			for _, j := range s.all() {
				j.sink.lost(p.ID)
			}
			s.supply.PeerDown(p, e.Reason)
			if p.Role != wire.RoleLauncher {
				s.events.Emit(runs.PilotChanged{Site: p.Site, Node: p.ID.String(), Name: p.Name, Role: p.Role.String(), State: "gone", Reason: e.Reason})
			}
		}
	case core.Remains:
		if r := s.site(e.Peer.Site); r != nil {
			r.NoteRemains(e)
		}
	case core.PilotShunned:
		if j := s.jobOf(e.Job); j != nil {
			j.shunned(e)
		}
	case core.GangDispersed:
		if j := s.jobOf(e.Job); j != nil {
			j.dispersed(e)
		}
	case core.WorkerChanged:
		if j := s.jobOf(e.Key.Job); j != nil {
			j.worker(e)
		}
	case core.TasksDone:
		if j := s.jobOf(e.Job); j != nil && j.sweep != nil {
			j.sweep.event(e)
		}
	case core.TasksAgain:
		if j := s.jobOf(e.Job); j != nil && j.sweep != nil {
			j.sweep.event(e)
		}
	case core.JobEnded:
		if j := s.jobOf(e.Job); j != nil {
			j.end(e)
		}
	}
}

// Collect implements [agent.Home]: it waits until all that a worker printed is
// in its files, and fetches the files it left.
func (s *session) Collect(ctx context.Context, c core.Collect) error {
	j := s.jobOf(c.Key.Job)
	if j == nil {
		return errOver
	}
	return j.sink.collect(ctx, c)
}

// output takes one output stream.
func (s *session) output(ctx context.Context, st *transport.Stream) {
	out, err := spool.ReadOutput(ctx, st)
	if err != nil {
		st.Reset()
		return
	}
	j := s.jobOf(out.Job)
	if j == nil {
		s.log.Warn("output of no job refused", "peer", st.Peer().ID.Short())
		st.Reset()
		return
	}
	j.sink.serve(ctx, st, out)
}

// moved has a node send its outputs anew, from where they are, because there is
// a better path to it now.
func (s *session) moved(node wire.NodeID) {
	for _, j := range s.all() {
		j.sink.moved(node)
	}
}

// jobOf returns a job of the session; nil when there is none of that name.
func (s *session) jobOf(id wire.JobID) *jobRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.jobs[id]
}

// all returns the session's jobs.
func (s *session) all() []*jobRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.jobs))
}

// cancel ends all jobs, as others may ask for over the control socket.
func (s *session) cancel(now bool) {
	for _, j := range s.all() {
		j.cancel(now)
	}
}
