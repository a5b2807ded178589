package executor

import (
	"context"
	"errors"
	"io"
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
	answer, err := wire.ReadFrame(s, 0)
	if err != nil {
		return err
	}
	if a, ok := answer.(*wire.Accepted); !ok || a.Error != "" {
		return errors.New("the hub does not take it: " + a.Error)
	}
	return nil
}
