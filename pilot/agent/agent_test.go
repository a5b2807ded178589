package agent

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// TestAgentStops stops an agent whose goroutines all call Do at that moment. There are many more of them
// than the call queue can hold.
func TestAgentStops(t *testing.T) {
	t.Parallel()
	authority, err := ca.NewAuthority("abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	id, err := authority.Identity(wire.RoleLauncher, "home")
	if err != nil {
		t.Fatal(err)
	}
	ep, err := transport.New(transport.Config{Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	defer ep.Close()
	a := New(system.Real{}, nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx, ep, Member(system.Real{}, id)) }()
	nothing := func(mono.Instant, *core.Node) {}
	if err := a.Call(t.Context(), nothing); err != nil {
		t.Fatal(err)
	}
	for range 10 * cap(a.calls) {
		a.tasks.Go(func() {
			<-ctx.Done()
			a.Do(nothing)
		})
	}
	cancel()
	select {
	case err := <-ended:
		if !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v, want context.Canceled", err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("deadlock: Run waits for goroutines that are blocked in Do")
	}
	<-a.Done()
	// The queue may still accept a call that never runs. Call must not wait for it.
	if err := a.Call(t.Context(), nothing); !errors.Is(err, ErrStopped) {
		t.Errorf("Call on a stopped agent returned %v, want ErrStopped", err)
	}
}
