package runner

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// jobRunBy returns the job of an attempt, or nil if the given pilot does not run that attempt.
func (s *Runner) jobRunBy(ctx context.Context, pilot wire.NodeID, key *wire.Key) *jobRun {
	granted := func(n *core.Node) bool {
		return n.Runs(key.Job, pilot, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt})
	}
	if !askNode(ctx, s, granted) {
		s.Log.Warn("stream of an attempt refused", "peer", pilot.Short())
		return nil
	}
	return s.jobOf(key.Job)
}

// serveChannel connects a worker to the program that its job names.
func (s *Runner) serveChannel(ctx context.Context, st *transport.Stream, key *wire.Key) {
	j := s.jobRunBy(ctx, st.Peer().ID, key)
	if j == nil || j.job.Channel == "" {
		return
	}
	from := st.Peer()
	program, err := agent.DialUnix(ctx, j.job.Channel)
	if err != nil {
		return // it has ended
	}
	defer program.Close()
	if wire.WriteValue(program, &access.ChannelWorker{Rank: int(key.Rank), Attempt: int(key.Attempt), Site: from.Site, Host: s.Supply.Peer(from.ID).Name}) == nil {
		access.JoinChannel(ctx, st, program)
	}
}
