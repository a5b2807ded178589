package executor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Stay keeps results of tasks that home cannot take. A pilot in a queue gives them to its hub, because
// nobody gets to its host when its job is over; if the hub does not take them they stay here all the same.
func (x *Executor) Stay(ctx context.Context, from wire.NodeID, m *wire.Stay) (wire.Stayed, error) {
	var (
		b       *bundle
		hub     wire.NodeID
		refused error
	)
	err := x.Agent.Call(ctx, func(_ time.Duration, n *core.Node) {
		if hub, refused = n.MayStay(from, m); refused == nil && x.tasks[m.Job] != nil {
			b, m.Room = x.tasks[m.Job].results.find(m.Bundle)
		}
	})
	switch {
	case err != nil:
		return wire.Stayed{}, err
	case refused != nil:
		return wire.Stayed{}, refused
	case b == nil:
		return wire.Stayed{}, errors.New("they are not here")
	}
	if !hub.IsZero() {
		answer, err := x.Agent.AskToStay(ctx, hub, m)
		if err == nil {
			return answer, nil
		}
		x.Log.Warn("the hub does not keep results of tasks", "bundle", m.Bundle, "error", err)
	}
	place, err := x.results.TakeTasks(b.dir, m)
	return wire.Stayed{Place: place}, err
}

// find returns a bundle that is not at home, or nil, and the room that it takes on a hub.
func (s *bundles) find(seq uint64) (b *bundle, room int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.told, func(b *bundle) bool { return b.Seq == seq })
	if i < 0 {
		return nil, 0
	}
	if b = s.told[i]; b.set != nil {
		room = roomOf(b.set.Set)
	}
	return b, room
}
