package world

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file judges the promises [Cap] and [Idle].

// The documented times of an instance.
const (
	defaultLifetime = 4 * time.Hour

	// An idle pilot is released after ten minutes, and its instance ends three minutes later.
	idleInstanceLimit = 15 * time.Minute
)

// checkCap checks that a run stays within its cap even if all its instances run until the end of their lifetime. It
// is called when the instance last has started.
func (c *cloud) checkCap(last *instance) {
	w := c.site.w
	var worst, limit iaas.Money
	w.locked(func() {
		limit = c.maxCost
		for _, in := range c.instances {
			if in.run == last.run {
				worst += in.highestCost()
			}
		}
	})

	if last.expires.Sub(last.started) < defaultLifetime-time.Minute {
		w.noteProtected(Cap)
	}
	if worst > limit {
		w.breach(Cap, "run %s can cost %v, but its cap is %v", last.run, worst, limit)
	}
}

// highestCost returns the cost of the instance until its actual end, or else the end of its lifetime. The caller holds w.mu.
func (in *instance) highestCost() iaas.Money {
	end := in.ended
	if end.IsZero() {
		end = in.expires
	}
	return iaas.Money(float64(cloudtest.Price) * end.Sub(in.started).Hours())
}

// checkIdle reports the instances that have had no purpose for too long.
func (c *cloud) checkIdle() {
	w := c.site.w
	var suspects []*instance
	w.locked(func() {
		for _, in := range c.instances {
			in.idle.set(in.ended.IsZero() && !in.isBusy())
			if in.idle.current() >= time.Minute { // reading the disk at every poll would be slow
				suspects = append(suspects, in)
			}
		}
	})

	for _, in := range suspects {
		holds := in.holdsWork()
		var isOverdue bool
		w.locked(func() {
			isOverdue = !holds && in.idle.current() >= idleInstanceLimit
			in.idle.set(!holds && !isOverdue)
		})
		if isOverdue {
			w.breach(Idle, "the instance %s has been idle for %v, and has the records %q", in.Name, idleInstanceLimit, in.records())
		}
	}
}

// isBusy reports whether the instance has a purpose, or is silent and so may have one. The caller holds w.mu.
func (in *instance) isBusy() bool {
	s := in.site
	works := func(p *Process) bool { return p.machine == in.Machine && (p.programs() > 0 || p.paused > 0) }
	if in.down || in.unplugged > 0 || slices.ContainsFunc(s.alive(wire.RolePilot), works) {
		return true
	}

	// The user pays for the hub's instance until the launcher is back, and while other instances need the hub.
	hasHub := slices.ContainsFunc(s.alive(wire.RoleHub), func(p *Process) bool { return p.machine == in.Machine })
	servesOthers := slices.ContainsFunc(s.alive(wire.RolePilot), func(p *Process) bool { return p.programs() > 0 })
	return hasHub && (s.noLauncher.holds() || servesOthers)
}

// holdsWork reports whether the instance has a result that has not been delivered, or the newest checkpoint of a program
// that has not finished.
func (in *instance) holdsWork() (holds bool) {
	w := in.w
	data := contents(in.dir)
	results := w.resultsIn(data)
	steps := stepsIn(data)
	delivered := stepsIn(contents(w.Laptop.dir))

	w.locked(func() {
		for _, a := range w.history.attempts {
			if a.finished {
				delete(steps, a.unit.String())
			}
		}
		holds = slices.ContainsFunc(results, func(a *attempt) bool { return !a.synced })
	})
	for name, step := range steps {
		holds = holds || step > delivered[name]
	}
	return holds
}

// awaitEnd waits until the remaining instances have ended by themselves.
func (c *cloud) awaitEnd() {
	c.site.w.expect("the instances to end", maxDuration, func() bool {
		return !slices.ContainsFunc(c.instances, func(in *instance) bool { return in.ended.IsZero() })
	})
}

// hasOnlyHungInstances reports whether all machines of the sites are instances that are down and have not ended, and there
// is at least one. The caller holds w.mu.
func (w *World) hasOnlyHungInstances() bool {
	if len(w.sites) != 1 || w.sites[0].cloud == nil {
		return false
	}

	instances := w.sites[0].cloud.instances
	exists := func(in *instance) bool { return in.ended.IsZero() }
	works := func(in *instance) bool { return exists(in) && !in.down }
	return slices.ContainsFunc(instances, exists) && !slices.ContainsFunc(instances, works)
}
