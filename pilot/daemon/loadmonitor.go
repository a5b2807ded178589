package daemon

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/guest"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
)

// A loadMonitor tracks the load of other users on a shared host, so that the pilot uses only idle
// resources. When the load rises, running workers continue and new ones wait. A job that cannot start at all
// runs at the lowest priority; see [core.Config.Borrow].
type loadMonitor struct {
	first load.Sample
	meter load.Meter
	cores int // number of cores of the host
	offer wire.Offer

	slots, gpus atomic.Uint32 // what other users occupy
}

// startLoadMonitor starts to measure other users' load. It returns nil unless the pilot's startup
// configuration requests that and the host reports its load. It also returns nil in a batch job, where the
// scheduler has reserved the pilot's cores.
func startLoadMonitor(boot *boot.Record, alloc allocation) *loadMonitor {
	if boot.Role != wire.RolePilot || !boot.Free || alloc.inJob() {
		return nil
	}
	if s, ok := load.ReadSample(); ok {
		return &loadMonitor{first: s}
	}
	return nil
}

// minFirstSample is the shortest interval over which the first load is measured.
const minFirstSample = 200 * time.Millisecond

// busyAtStart returns how many of the pilot's slots other users occupy when it starts.
func (m *loadMonitor) busyAtStart(ctx context.Context) uint32 {
	if wait := m.first.At.Add(minFirstSample).Sub(clock.Now()); wait > 0 {
		backoff.Sleep(ctx, wait)
	}
	sample, ok := load.ReadSample()
	if !ok {
		return 0
	}
	m.slots.Store(m.busySlots(m.meter.Start(m.first, sample, load.Average())))
	return m.slots.Load()
}

// busySlots returns how many of the pilot's slots are unusable while other users occupy the given number
// of cores.
func (m *loadMonitor) busySlots(cores int) uint32 {
	lacking := min(int(m.offer.Cores), max(0, int(m.offer.Cores)+cores-m.cores))
	return uint32(lacking) * m.offer.Slots / max(1, m.offer.Cores)
}

// follow measures the cores that other users occupy, and reports them to the node's state machine (package core)
// until ctx ends.
func (m *loadMonitor) follow(ctx context.Context, a *agent.Agent) {
	for backoff.Sleep(ctx, load.SampleInterval) {
		if sample, ok := load.ReadSample(); ok {
			m.slots.Store(m.busySlots(m.meter.Add(sample)))
			a.Do(m.occupy)
		}
	}
}

func (m *loadMonitor) occupy(now mono.Instant, n *core.Node) {
	n.Occupy(now, int(m.slots.Load()), int(m.gpus.Load()))
}

// gpuTools names the programs that describe a host's GPUs.
const gpuTools = "nvidia-smi or rocm-smi"

// watchGPUs starts to ask which GPUs other users occupy, and reports them to the node's state machine until ctx ends.
// It returns their present number. Until the first answer, all count as occupied.
func (n *node) watchGPUs(ctx context.Context) int {
	m := n.loadMonitor
	x := n.workers.executor
	all := n.workers.gpus
	if len(all) == 0 {
		return 0
	}
	m.gpus.Store(uint32(x.SetBusyGPUs(slices.Repeat([]bool{true}, len(all)), nil)))

	first := make(chan struct{})
	closeFirst := sync.OnceFunc(func() { close(first) })
	n.background.Go(func() {
		for again := true; again; again = backoff.Sleep(ctx, load.SampleInterval) {
			asking, answered := x.Question(ctx, wire.LimitGPUWait, gpuTools)
			m.gpus.Store(uint32(x.SetBusyGPUs(load.GPUs(asking, all))))
			answered()
			closeFirst()
			n.agent.Do(m.occupy)
		}
	})

	select {
	case <-first:
	case <-time.After(startDelay):
	}
	return int(m.gpus.Load())
}

// errOwnerBusy is the reason with which a guest's workers are stopped for its owner.
var errOwnerBusy = errors.New("the guest's owner needs the processor")

// giveWay pauses a guest's pilot while the owner's programs need its cores, until ctx ends. The function demand
// measures their load; see [load.NewDemand].
func (n *node) giveWay(ctx context.Context, demand func() float64) {
	state := load.Owner{Spare: max(0, runtime.NumCPU()-int(n.workers.offer.Cores))} // NumCPU is from before the pilot was pinned
	paused := false
	for backoff.Sleep(ctx, load.OwnerInterval) {
		if state.Add(clock.Now(), demand()) == paused {
			continue
		}
		paused = !paused
		if paused {
			n.agent.Do(func(now mono.Instant, c *core.Node) { c.Pause(now, wire.ReasonOf(errOwnerBusy)) })
			n.agent.ReportLimit(wire.LimitReached{Limit: wire.LimitOwnerBusy})
		} else {
			n.agent.Do(func(now mono.Instant, c *core.Node) { c.Resume(now) })
		}
		n.owner.send(guest.Event{Paused: new(paused)})
	}
}
