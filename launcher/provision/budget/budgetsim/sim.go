// Package budgetsim tests package budget against simulated cloud providers, instances and a launcher's
// machine, which can all fail at every step. It runs in virtual time and is deterministic for a seed.
//
// The real code makes all decisions. The provider and its instances are models, and the provider
// computes its bill independently of the money that package budget reserves. If a provider cannot
// terminate instances at an expiry time, every instance runs its boot script, because otherwise nothing
// would terminate it.
package budgetsim

import (
	"math/rand/v2"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// Options disable safeguards, to show that the simulation detects their absence.
type Options struct {
	NoExpiry bool // the provider does not terminate instances at their expiry time
	NoQuota  bool // instances ignore their quota for outgoing traffic
}

// Result is the outcome of one simulated run.
type Result struct {
	Cap, Billed iaas.Money
	OverCap     bool // the bill exceeds the spending cap of the run or of a site
	Understated bool // the bill is above the launcher's estimate
	Leaked      int  // instances that lived beyond their lifetime
	Instances   int
	Faults      int
	Done        bool // the job finished
}

type world struct {
	Options
	rand      *rand.Rand
	now       time.Time
	risk      float64 // base probability that a step fails
	faults    int
	dead      bool      // the launcher's machine has crashed
	lastAwake time.Time // when the launcher's machine was last awake
	clouds    []*provider
}

// fault reports whether a step fails. The probability is the world's risk multiplied by weight.
func (w *world) fault(weight float64) bool {
	if w.rand.Float64() >= w.risk*weight {
		return false
	}
	w.faults++
	return true
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rand.Int64N(int64(d))) }

// Run simulates one run, until a day after its launcher has exited or died.
func Run(seed uint64, o Options) (r Result) {
	w := &world{Options: o, rand: rand.New(rand.NewPCG(seed, 16)), now: time.Unix(1_800_000_000, 0)}
	w.risk = 0.3 * w.rand.Float64()
	ledger := &budget.Budget{Cap: iaas.Cent * iaas.Money(5+w.rand.IntN(20<<w.rand.IntN(8)))}
	for range 1 + w.rand.IntN(2) {
		w.clouds = append(w.clouds, newProvider(w, ledger))
	}

	d := budget.Demand{Want: 1 + w.rand.IntN(24), Min: 1, More: true, Busy: make(map[string]bool)}
	if w.rand.IntN(4) == 0 {
		d.Min = d.Want
	}
	work := time.Duration(d.Want) * w.upTo(3*time.Hour)

	for end := w.now.Add(8 * time.Hour); !w.dead && work > 0 && w.now.Before(end); {
		step := time.Second + w.upTo(40*time.Second)
		w.lastAwake = w.now
		w.now = w.now.Add(step)
		if w.fault(0.03) { // the launcher's machine is suspended
			w.now = w.now.Add(w.upTo(3 * time.Hour))
		}
		if w.rand.IntN(60) == 0 {
			d.Others = w.rand.IntN(d.Want + 1)
		}
		room := d.Others
		for _, p := range w.clouds {
			room += p.step(d)
		}

		if room >= d.Min {
			d.Min = 1
			work = work - step*time.Duration(min(room, d.Want))
		}
		w.dead = w.dead || w.fault(0.01)
	}

	r.Done = work <= 0
	r.Cap = ledger.Cap
	for _, p := range w.clouds {
		p.shutdown()
		bill, leaked := p.bill(w.now.Add(24 * time.Hour))
		r.Billed = r.Billed + bill
		r.Leaked = r.Leaked + leaked
		r.Instances = r.Instances + len(p.instances)
		r.OverCap = r.OverCap || (p.cfg.Cap > 0 && bill > p.cfg.Cap)
		r.Understated = r.Understated || bill > p.site.Committed()
	}
	r.OverCap = r.OverCap || r.Billed > r.Cap
	r.Faults = w.faults
	return r
}

// step simulates one iteration of the launcher's loop. It returns the number of workers that fit on the
// joined pilots.
func (p *provider) step(d budget.Demand) (room int) {
	now := p.now.Add(-p.upTo(2 * time.Second)) // the launcher's estimate of the provider's clock
	for _, in := range p.instances {
		p.stepInstance(now, in)
		d.Busy[in.ID] = in.joined && d.Min == 1
		if in.joined {
			room += in.kind.Workers
		}
	}

	fx := p.site.Tick(now, d)
	for _, in := range fx.Connect {
		p.byID[in.ID].connecting = true
	}
	for _, in := range fx.Finish {
		p.byID[in.ID].leaves = p.now.Add(p.upTo(10 * time.Minute))
	}
	for _, in := range fx.Diagnose {
		p.site.Diagnosed(in, "failed")
	}
	if len(fx.Terminate) > 0 && p.call(func() {
		for _, in := range fx.Terminate {
			p.terminate(p.byID[in.ID])
		}
	}) {
		p.site.Terminated(fx.Terminate)
	}

	for _, o := range fx.Explain {
		var progress iaas.Progress
		p.call(func() { progress = p.explain(o) })
		p.site.Explained(now, o, progress)
	}
	for _, o := range fx.Close {
		if p.call(func() { p.close(o) }) {
			p.site.Closed(o)
		}
	}

	for _, o := range fx.Launch {
		var r iaas.Refusal
		if p.call(func() { r = p.launch(o) }) {
			p.site.Launched(now, o, r)
		} else {
			p.site.Unanswered(o)
		}
	}

	if fx.List && p.call(func() {}) {
		p.site.Listed(p.list())
	}
	return room
}

// call simulates a call to the provider, which may be lost. It reports whether the reply arrived.
func (p *provider) call(do func()) bool {
	if p.fault(0.02) { // credentials expire, or the network fails
		p.downUntil = p.now.Add(p.upTo(2 * time.Hour))
	}
	if p.dead || p.now.Before(p.downUntil) || p.fault(0.5) {
		return false
	}
	do()
	p.dead = p.fault(0.02)
	return !p.dead && !p.fault(0.7)
}

// stepInstance reports to the planner those changes of a simulated instance that the launcher would observe.
func (p *provider) stepInstance(now time.Time, in *instance) {
	if p.now.Sub(p.lastAwake) > p.cfg.Idle && in.hasTimers && !in.joined {
		in.endBy(p.lastAwake.Add(budget.JoinTimeout))
	}
	switch up := p.now.Before(in.end) && p.now.Before(in.cut); {
	case in.joined && !up:
		in.joined = false
		p.site.Failed(in.ID, "silent")
	case in.joined && !p.now.Before(in.leaves):
		in.joined = false
		p.site.Left(now, in.ID, in.order.Spot && in.end.Before(in.order.Expires))
	case in.connecting && up && in.hasTimers && p.now.After(in.boots):
		in.connecting = false
		if p.site.Ready(now, in.ID) {
			in.sent = min(in.order.Traffic, p.rand.Int64N(2*in.order.Traffic))
			in.ready = true
			if p.NoQuota {
				in.sent *= 100
			}
		}
	case in.ready && up && p.site.Head() != "":
		in.ready = false
		if !p.fault(0.3) {
			in.joined = true
			p.site.Joined(now, in.ID)
		}
	}
}

// shutdown ends the run cleanly, if the launcher is alive and the provider is reachable.
func (p *provider) shutdown() {
	p.site.Shutdown()
	if p.call(func() {
		for _, in := range p.instances {
			in.endBy(p.now.Add(p.upTo(time.Minute)))
		}
	}) {
		p.site.Removed(p.now.Add(time.Minute))
	}
}
