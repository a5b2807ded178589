package executor

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestHostileReplies(t *testing.T) {
	peer := hostile.NewPeer(t)
	x := new(Executor)
	x.Agent = agent.New(system.Real{}, nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { x.Agent.Run(ctx, peer.Victim, agent.Member(system.Real{}, peer.Identity)) })
	if err := x.Agent.Call(ctx, func(mono.Instant, *core.Node) {}); err != nil { // wait until the agent's loop runs
		t.Fatal(err)
	}

	set := &resultSet{x: x, ctx: ctx, log: slog.New(slog.DiscardHandler)}
	handover := hostile.Message[*wire.Handover](t)
	peer.Refuses(t, func() error { return set.sendTo(peer.ID, handover) }, wire.KindAccepted)

	worker := &attempt{x: x}
	worker.start.Primary = peer.ID
	peer.Refuses(t, func() error {
		_, err := worker.askForPackages(ctx, new(wire.PackagesWanted))
		return err
	}, wire.KindPackages)
}
