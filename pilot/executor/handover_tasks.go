package executor

import (
	"io"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// maxHanding is how many bundles are on their way to the hub at once: there is little time, and after a
// night without home there may be thousands.
const maxHanding = 8

// handOver gives a hub the bundles that are not at home, and those that follow.
func (s *bundles) handOver(h core.Handover) {
	s.mu.Lock()
	s.hub = &h
	s.mu.Unlock()
	s.handMore()
}

// handMore sees to the bundles being on their way to the hub, if there is one that gets them.
func (s *bundles) handMore() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hub == nil {
		return
	}
	for ; s.handing < maxHanding && slices.ContainsFunc(s.told, (*bundle).waits); s.handing++ {
		s.x.running.Go(s.handSome)
	}
}

// waits reports whether a bundle is for a hub that does not have it. What lies on the machine of home needs none.
func (b *bundle) waits() bool { return !b.handed && b.Place == "" }

// handSome hands over one bundle after the other.
func (s *bundles) handSome() {
	for wait := handoverFirst; ; {
		s.mu.Lock()
		i := slices.IndexFunc(s.told, (*bundle).waits)
		if i < 0 || s.ctx.Err() != nil {
			s.handing--
			s.mu.Unlock()
			return
		}
		b, h := s.told[i], s.hub
		b.handed = true
		m := &wire.Handover{Job: s.job, Epoch: h.Epoch, Primary: h.Primary, Lease: h.Lease, Bundle: &b.Bundle}
		if b.set != nil {
			m.Room = roomOf(b.set.Set)
		}
		s.mu.Unlock()
		err := s.x.handOver(s.ctx, h.Hub, m, func(io.Writer) error { return nil })
		if err == nil {
			s.log.Info("the hub has results of tasks", "bundle", b.Seq, "tasks", len(b.Ended))
			s.x.Agent.Do(func(now time.Duration, n *core.Node) {
				if s.ctx.Err() == nil {
					n.TasksHanded(now, s.job, b.Seq)
				}
			})
			wait = handoverFirst
			continue
		}
		s.log.Warn("the hub does not have results of tasks yet", "bundle", b.Seq, "error", err)
		s.mu.Lock()
		b.handed = false
		s.mu.Unlock()
		select {
		case <-time.After(wait):
		case <-s.ctx.Done():
		}
		wait = min(2*wait, handoverMost)
	}
}
