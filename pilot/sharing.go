package pilot

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
)

// A sharing pilot is on a host that others use too, and takes what they leave. Its workers
// finish when others come; new ones wait.
type sharing struct {
	first load.Sample
	meter load.Meter
	cores int // of the host
	offer wire.Offer
}

// startSharing begins to watch others, where the boot record wants it and the host tells. A
// scheduler that started the pilot has seen to it that its cores are nobody else's.
func startSharing(boot *boot.Record, given allocation) *sharing {
	if boot.Role != wire.RolePilot.String() || !boot.Free || given.inJob() {
		return nil
	}
	if s, ok := load.Look(); ok {
		return &sharing{first: s}
	}
	return nil
}

// leastLook is how long the first look takes, so that it means something.
const leastLook = 200 * time.Millisecond

// share reduces what the pilot offers at first to what is free.
func (r *daemon) share(cfg *core.Config, cores int, free int64) {
	s := r.sharing
	if s == nil {
		return
	}
	if wait := s.first.At + leastLook - clock.Now(); wait > 0 {
		pause(r.ctx, wait)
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
func (s *sharing) slots(busy int) uint32 {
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

// staySharing gives cores and GPUs to others that come, and takes those that are free again,
// until ctx ends.
func (r *daemon) staySharing(ctx context.Context, x *executor.Executor) {
	for r.sharing != nil && pause(ctx, load.Every) {
		sample, ok := load.Look()
		if !ok {
			continue
		}
		slots := r.sharing.slots(r.sharing.meter.Add(sample))
		gpus := load.GPUs(ctx, r.gpus)
		inUse := x.ShareGPUs(gpus)
		r.agent.Do(func(now time.Duration, n *core.Node) { n.Occupy(now, int(slots), inUse) })
	}
}
