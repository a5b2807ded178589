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
func (r *Runner) jobRunBy(ctx context.Context, pilot wire.NodeID, key *wire.Key) *jobRun {
	granted := func(n *core.Node) bool {
		return n.Runs(key.Job, pilot, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt})
	}
	if !queryNode(ctx, r.agent, granted) {
		r.log.Warn("refused a stream for an attempt that the peer does not run", "peer", pilot.Short())
		return nil
	}
	return r.jobs.get(key.Job)
}

// serveChannel connects a worker's stream to the local program that listens on the job's channel socket.
func (r *Runner) serveChannel(ctx context.Context, st *transport.Stream, key *wire.Key) {
	j := r.jobRunBy(ctx, st.Peer().ID, key)
	if j == nil || j.job.Channel == "" {
		return
	}
	from := st.Peer()
	program, err := agent.DialUnix(ctx, j.job.Channel)
	if err != nil {
		return // the local program has exited
	}
	defer program.Close()
	if wire.WriteValue(program, &access.ChannelWorker{Rank: int(key.Rank), Attempt: int(key.Attempt), Site: from.Site, Host: r.supply.Peer(from.ID).Name}) == nil {
		access.CopyChannel(ctx, st, program)
	}
}
