package runner

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A Runner is a [session.Session] with the jobs that run in it. It passes each event and
// stream of the network to the job that it is for.
type Runner struct {
	*session.Session
	staying // zero when it has one job
	config  Config

	mu   sync.Mutex
	jobs map[wire.JobID]*jobRun
}

func newSession(o Config) *Runner {
	return &Runner{config: o, jobs: make(map[wire.JobID]*jobRun), Session: session.New(session.Config{
		Access: o.Access, Sites: o.Sites, State: o.State, Lease: o.Lease, Patience: o.Patience, Poll: o.Poll, UploadLimit: o.UploadLimit,
		Pilot: o.Pilot, Version: o.Version, Command: maskedCommand(o.Command), Verbose: o.Verbose, Events: o.Events,
	})}
}

// start makes the network and brings up the sites, which goes on after it returns.
func (s *Runner) start() error {
	err := s.Start(session.Jobs{
		Home: s, Effects: s.effects, Versions: s.answerVersions, Moved: s.moved, Tick: s.tick,
		Streams: map[wire.StreamKind]transport.Handler{
			wire.StreamChannel:  transport.HandleStream(s.serveChannel),
			wire.StreamInputs:   transport.HandleStream(s.serveInputs),
			wire.StreamOutput:   transport.HandleStream(s.output),
			wire.StreamPackages: transport.HandleStream(s.servePackages),
			wire.StreamAccess:   s.serveReversePort,
			wire.StreamStock:    transport.Handle(s.serveStock),
		},
	})
	if _, ok := errors.AsType[*session.SiteError](err); ok {
		return &usageError{err}
	}
	return err
}

// close cancels the jobs that are left and cleans up at all sites.
func (s *Runner) close() {
	s.mu.Lock()
	ids := slices.Collect(maps.Keys(s.jobs))
	s.mu.Unlock()
	s.Close(ids)
}

func (s *Runner) tick() {
	for _, j := range s.all() {
		s.with(s.Life, j.jobID, func(context.Context, *jobRun) {
			j.lookAtOut()
			j.countTasks()
			j.tellSent(false)
		})
	}
	if !s.OneJob {
		s.stopUnused()
		s.Supply.Nudge() // wall times come nearer
	}
}

// Event implements [agent.Home]: it turns what the primary tells into what the
// user is told.
func (s *Runner) Event(e core.Event) {
	switch e := e.(type) {
	case core.PeerUp:
		s.Supply.PeerUp(e.Peer)
		if e.Peer.Role != wire.RoleLauncher {
			s.Events.Emit(record.PilotChanged{Site: e.Peer.Site, Node: e.Peer.ID.String(), Name: e.Peer.Name, Role: e.Peer.Role, State: record.PilotUp, Slots: int(e.Peer.Offer.Slots), Cores: int(e.Peer.Offer.Cores)})
		}
	case core.PeersDown:
		for _, j := range s.all() {
			j.home.Checkpoints.Down(e.Peers)
		}
		for _, p := range e.Peers {
			for _, j := range s.all() {
				j.sink.Lost(p.ID)
			}
			s.Supply.PeerDown(p, e.Reason)
			if p.Role != wire.RoleLauncher {
				s.Events.Emit(record.PilotChanged{Site: p.Site, Node: p.ID.String(), Name: p.Name, Role: p.Role, State: record.PilotGone, Reason: format.Reason(e.Reason), Code: e.Reason.Code})
			}
		}
	case core.Remains:
		if r := s.Site(e.Peer.Site); r != nil {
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
func (s *Runner) Collect(ctx context.Context, c core.Collect) error {
	err := results.ErrOver
	s.with(ctx, c.Key.Job, func(ctx context.Context, j *jobRun) { err = j.sink.Collect(ctx, c) })
	return err
}

// output receives the stdout or stderr of one worker.
func (s *Runner) output(ctx context.Context, st *transport.Stream, out *wire.Output) {
	if !s.with(ctx, out.Job, func(ctx context.Context, j *jobRun) { j.sink.Serve(ctx, st, *out) }) {
		s.Log.Warn("output of no job refused", "peer", st.Peer().ID.Short())
		st.Reset()
	}
}

// moved has a node send its outputs anew, from where they are, because there is
// a better path to it now.
func (s *Runner) moved(node wire.NodeID) {
	for _, j := range s.all() {
		j.sink.Moved(node)
	}
}

// jobOf returns a job of the session; nil when there is none of that name.
func (s *Runner) jobOf(id wire.JobID) *jobRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.jobs[id]
}

// leads reports whether this machine's node has a job. It does until all pilots know of the job's end.
func (s *Runner) leads(id wire.JobID) bool {
	return askNode(s.Life, s, func(n *core.Node) bool { _, ok := n.Job(id); return ok })
}

// with runs f for a job, and reports whether there is one. Closing the job ends f's context and
// waits for f, so that nothing writes to its results afterwards.
func (s *Runner) with(ctx context.Context, id wire.JobID, f func(context.Context, *jobRun)) bool {
	s.mu.Lock()
	j := s.jobs[id]
	if j == nil {
		s.mu.Unlock()
		return false
	}
	j.users.Add(1)
	s.mu.Unlock()
	defer j.users.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !s.OneJob { // else its session is closed first, and output may come until then
		defer context.AfterFunc(j.work, cancel)()
	}
	f(ctx, j)
	return true
}

// all returns the session's jobs.
func (s *Runner) all() []*jobRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.jobs))
}

// cancel ends all jobs, as others may ask for over the control socket.
func (s *Runner) cancel(now bool) {
	for _, j := range s.all() {
		j.cancel(now)
	}
}

// serveReversePort answers a pilot about a port that a job shares.
func (s *Runner) serveReversePort(ctx context.Context, st *transport.Stream) {
	ServePilot(ctx, st, st.Peer().ID, func(id wire.JobID) *Gateway {
		if j := s.jobOf(id); j != nil {
			return j.gateway
		}
		return nil
	})
}

// openAccess opens a stream into a worker. A job is entered before there is an agent, but has no worker then.
func (s *Runner) openAccess(ctx context.Context, pilot wire.NodeID) (net.Conn, error) {
	return s.Agent.OpenAccess(ctx, pilot)
}
