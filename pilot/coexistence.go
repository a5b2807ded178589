package pilot

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
)

// A coexistence pilot is on a host that others use too, and takes what they leave. Its workers
// finish when others come; new ones wait.
type coexistence struct {
	first load.Sample
	meter load.Meter
	cores int // of the host
	offer wire.Offer
}

// startCoexistence begins to watch others, where the boot record wants it and the host tells. A
// scheduler that started the pilot has seen to it that its cores are nobody else's.
func startCoexistence(boot *boot.Record, given allocation) *coexistence {
	if boot.Role != wire.RolePilot || !boot.Free || given.inJob() {
		return nil
	}
	if s, ok := load.Look(); ok {
		return &coexistence{first: s}
	}
	return nil
}

// leastLook is how long the first look takes, so that it means something.
const leastLook = 200 * time.Millisecond

// limitOffer reduces what the pilot offers at first to what is free.
func (r *daemon) limitOffer(cfg *core.Config, cores int, free int64) {
	s := r.coexistence
	if s == nil {
		return
	}
	if wait := s.first.At + leastLook - clock.Now(); wait > 0 {
		backoff.Sleep(r.ctx, wait)
	}
	s.cores, s.offer = cores, cfg.Offer
	if now, ok := load.Look(); ok {
		cfg.Offer.Busy = s.slots(s.meter.Start(s.first, now, load.Load()))
	}
	if free > 0 && r.boot.Memory == 0 {
		cfg.Offer.Memory = min(cfg.Offer.Memory, free)
	}
	r.gpusInUse = load.GPUs(r.ctx, r.gpus)
	cfg.GPUsInUse = count(r.gpusInUse)
}

// slots returns how many of the pilot's slots lack cores when others use so many.
func (s *coexistence) slots(busy int) uint32 {
	lacking := min(int(s.offer.Cores), max(0, int(s.offer.Cores)+busy-s.cores))
	return uint32(lacking) * s.offer.Slots / max(1, s.offer.Cores)
}

func count(set []bool) (n int) {
	for _, is := range set {
		if is {
			n++
		}
	}
	return n
}

// followLoad gives cores and GPUs to others that come, and takes those that are free again,
// until ctx ends.
func (r *daemon) followLoad(ctx context.Context, x *executor.Executor) {
	for r.coexistence != nil && backoff.Sleep(ctx, load.Every) {
		sample, ok := load.Look()
		if !ok {
			continue
		}
		slots := r.coexistence.slots(r.coexistence.meter.Add(sample))
		gpus := load.GPUs(ctx, r.gpus)
		inUse := x.SetBusyGPUs(gpus)
		r.agent.Do(func(now time.Duration, n *core.Node) { n.Occupy(now, int(slots), inUse) })
	}
}
