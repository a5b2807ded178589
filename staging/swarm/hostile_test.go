package swarm

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileSwarmStream(t *testing.T) {
	ctx := t.Context()
	hostile.Refuses(t, func(m wire.Message) error {
		return New().Serve(ctx, hostile.NewConn(m), Peer{}, func(wire.JobID) bool { return true })
	}, wire.KindSwarmJoin)
	hostile.Refuses(t, func(m wire.Message) error {
		return new(fetch).receive(ctx, new(download), hostile.NewConn(m), nil)
	}, wire.KindHave)
}
