package launcher

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/channel"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// serveChannel connects a worker to the program that its job names, see package channel.
func (s *Session) serveChannel(ctx context.Context, st *transport.Stream) {
	defer st.Close()
	var key wire.Key
	late := time.AfterFunc(channel.Patience, func() { st.Reset() })
	if err := wire.ReadValue(st, channel.MaxFrame, &key); !late.Stop() || err != nil {
		return
	}
	j, from := s.jobOf(key.Job), st.Peer()
	granted := func(n *core.Node) bool {
		return n.Runs(key.Job, from.ID, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt})
	}
	if j == nil || j.job.Channel == "" || !askNode(ctx, s, granted) {
		s.Log.Warn("channel refused", "peer", from.ID.Short())
		return
	}
	program, err := agent.DialUnix(ctx, j.job.Channel)
	if err != nil {
		return // it has ended
	}
	defer program.Close()
	if wire.WriteValue(program, &channel.Worker{Rank: int(key.Rank), Attempt: int(key.Attempt), Site: from.Site, Host: s.Supply.Peer(from.ID).Name}) == nil {
		channel.Join(ctx, st, program)
	}
}
