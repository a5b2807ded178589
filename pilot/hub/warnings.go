package hub

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	warningTimeout  = 10 * time.Second // for one try to reach a launcher
	warningInterval = time.Minute      // the shortest time between two warnings with the same code
)

// warningBackoff paces the tries to send a warning while no launcher answers.
var warningBackoff = backoff.Policy{First: time.Second, Max: 5 * time.Second}

// warnings sends the launcher the reasons that its user should know about. A warning waits at the hub while
// the launcher is away. It is safe for concurrent use.
type warnings struct {
	agent *agent.Agent
	ctx   context.Context // ends when the hub closes
	log   *slog.Logger

	mu      sync.Mutex
	active  map[wire.ReasonCode]bool // warnings that are being sent, or were sent within warningInterval
	sending sync.WaitGroup
}

func newWarnings(ctx context.Context, a *agent.Agent, log *slog.Logger) *warnings {
	return &warnings{agent: a, ctx: ctx, log: log, active: make(map[wire.ReasonCode]bool)}
}

// add starts to send a warning, unless one with the same code is active. It does not block.
func (w *warnings) add(reason wire.Reason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.active[reason.Code] || w.ctx.Err() != nil {
		return
	}
	w.active[reason.Code] = true

	w.sending.Go(func() {
		w.log.Warn("the hub has reached a limit", "reason", reason.String())
		for pause := warningBackoff.First; !w.send(reason); pause = warningBackoff.Next(pause) {
			if !backoff.Sleep(w.ctx, pause) {
				return
			}
		}

		backoff.Sleep(w.ctx, warningInterval)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.active, reason.Code)
	})
}

// send offers a warning to the known launchers, and reports whether one has received it.
func (w *warnings) send(reason wire.Reason) bool {
	var peers []wire.Peer
	if w.agent.Call(w.ctx, func(_ time.Duration, n *core.Node) { peers = n.Peers() }) != nil {
		return false
	}

	for _, p := range peers {
		if p.Role != wire.RoleLauncher {
			continue
		}
		ctx, cancel := context.WithTimeout(w.ctx, warningTimeout)
		_, err := transport.Call[struct{}](ctx, w.agent, p.ID, wire.StreamWarning, &reason)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// close waits for the goroutines that send warnings. The context must have ended.
func (w *warnings) close() {
	w.mu.Lock() // waits for a call of add that still saw the context alive
	clear(w.active)
	w.mu.Unlock()
	w.sending.Wait()
}
