package hub

import (
	"context"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestHostileLauncher(t *testing.T) {
	peer := hostile.NewLauncher(t)
	a := agent.New(system.Real{}, nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { a.Run(ctx, peer.Victim, agent.Member(system.Real{}, peer.Identity)) })
	if err := a.Call(ctx, func(mono.Instant, *core.Node) {}); err != nil { // waits until the agent runs
		t.Fatal(err)
	}
	s := &jobCache{hub: &caches{agent: a}}
	s.appointment.Store(&wire.Appointment{Mandate: wire.Mandate{By: peer.ID}})
	peer.Refuses(t, func() error {
		_, err := s.ask(ctx, Query{})
		return err
	})
}
