package runner

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// attemptOf reads the key with which a stream begins. It returns no job unless the stream comes from
// the pilot that runs this attempt.
func (s *Runner) attemptOf(ctx context.Context, st *transport.Stream) (j *jobRun, key wire.Key) {
	late := time.AfterFunc(access.ChannelTimeout, func() { st.Reset() })
	if err := wire.ReadValue(st, access.MaxChannelFrame, &key); !late.Stop() || err != nil {
		return nil, key
	}
	granted := func(n *core.Node) bool {
		return n.Runs(key.Job, st.Peer().ID, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt})
	}
	if !askNode(ctx, s, granted) {
		s.Log.Warn("stream of an attempt refused", "peer", st.Peer().ID.Short())
		return nil, key
	}
	return s.jobOf(key.Job), key
}

// serveChannel connects a worker to the program that its job names, see package channel.
func (s *Runner) serveChannel(ctx context.Context, st *transport.Stream) {
	defer st.Close()
	j, key := s.attemptOf(ctx, st)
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
