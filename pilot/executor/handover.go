package executor

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// Pauses between tries to hand over results.
const (
	handoverFirst = time.Second // it doubles
	handoverMost  = 10 * time.Second
	handoverTries = 5 // of what can stay on this host as well
)

// handOver gives the attempt's results to a hub. It tries again until the hub has them or the
// attempt is discarded, at the latest when this pilot leaves.
func (t *attempt) handOver(h core.Handover) {
	select {
	case <-t.over:
	case <-t.ctx.Done():
		return
	}
	for tries, wait := 1, handoverFirst; ; tries, wait = tries+1, min(2*wait, handoverMost) {
		err := t.tryHandOver(h)
		if err == nil {
			t.log.Info("the hub has the results")
			return
		}
		t.log.Warn("the hub does not have the results yet", "error", err)
		if h.Stays && tries == handoverTries {
			place := t.stay(h.Stay())
			t.x.Agent.Do(func(now time.Duration, n *core.Node) { n.Stayed(now, h.Key, place) })
			return
		}
		select {
		case <-time.After(wait):
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *attempt) tryHandOver(h core.Handover) error {
	m := &wire.Handover{Job: h.Key.Job, Epoch: h.Epoch, Primary: h.Primary, Lease: h.Lease,
		Worker: wire.Attempt{Rank: h.Key.Rank, Attempt: h.Key.Attempt}, Result: h.Result}
	if files := t.outputs; files != nil {
		m.Room = roomOf(files)
	}
	return t.x.handOver(t.ctx, h.Hub, m, func(s io.Writer) error {
		for _, o := range t.printed {
			if err := o.spool.HandOver(s); err != nil {
				return err
			}
		}
		return nil
	})
}

// roomOf is how many bytes the files of a set take on a hub, with their lists.
func roomOf(files *staging.Set) int64 {
	return files.Stored() + files.Stored()/64 + int64(files.Len())*512 + 1<<20
}

// handOver tells a hub what it is to take, and waits until it has that. More writes what follows.
func (x *Executor) handOver(ctx context.Context, hub wire.NodeID, m *wire.Handover, more func(io.Writer) error) error {
	s, err := x.Agent.OpenStream(ctx, hub, wire.StreamHandover)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := wire.WriteFrame(s, m); err != nil {
		return err
	}
	if err := more(s); err != nil {
		return err
	}
	answer, err := wire.ReadAs[*wire.Accepted](s, 0)
	if err != nil {
		return err
	}
	if answer.Error != "" {
		return errors.New("the hub does not take it: " + answer.Error)
	}
	return nil
}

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
