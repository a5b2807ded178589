package budget

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

type state int

const (
	booting   state = iota
	ready           // we are logged in
	serving         // its pilot is up
	finishing       // its pilot takes no new work
	relaying        // its pilot has left, its hub is needed
	ending
	gone
)

// An Instance is one that a listing has shown.
type Instance struct {
	iaas.Thing // as it was listed last
	Order      *Order
	Cost       iaas.Money // at most: what is reserved, until it is gone

	state   state
	since   time.Time  // in that state; while serving, since it had work
	due     time.Time  // of the next call to terminate it
	alive   time.Time  // in a listing, last
	traffic iaas.Money // at most
	called  bool       // Connect was asked for
	joined  time.Time
	worked  bool // for longer than it takes workers to fail at their start
	told    bool // the provider has taken a call to terminate it
}

// Listed takes a listing of the site's instances.
func (s *Planner) Listed(l iaas.Listing) {
	for _, t := range l.Things {
		if t.Kind == iaas.KindInstance && t.Order >= 1 && t.Order <= len(s.orders) {
			s.see(l.Now, t)
		}
	}
	for _, in := range s.live {
		if in.state == ending && in.told && l.Now.Sub(in.alive) >= iaas.Lag {
			s.bury(l.Now, in)
		}
	}
	s.live = slices.DeleteFunc(s.live, func(in *Instance) bool { return in.state == gone })
	for _, o := range s.orders {
		o.blind = o.blind || l.Now.Sub(s.listed) > remembered
		o.settle(l.Now)
	}
	s.listed, s.doubt = l.Now, false
}

func (s *Planner) see(now time.Time, t iaas.Thing) {
	in := s.byID[t.ID]
	if in == nil {
		o := s.orders[t.Order-1]
		in = &Instance{Order: o, Cost: o.Each, since: now}
		if o.unseen() == 0 || o.closing || !o.waiting && s.Count() >= s.cfg.Instances {
			in.state = ending
		}
		s.byID[t.ID], s.live, o.instances = in, append(s.live, in), append(o.instances, in)
	}
	if in.state == gone {
		return
	}
	in.Thing = t
	if t.State != iaas.Alive && in.state < ending {
		switch {
		case now.Sub(s.listed) >= LoginTimeout: // without the launcher it has ended by its clocks
		case in.state < serving:
			s.fail(in.Order, fmt.Sprintf("instance %s ended before its pilot had joined; its image needs nftables, or a way to install that", in.ID))
		case in.state == serving:
			s.fail(in.Order, fmt.Sprintf("instance %s has ended: it crashed, somebody ended it, or it has used up its traffic of %d MB", in.ID, in.Order.Traffic/1e6))
		}
		s.end(in)
	}
	switch {
	case t.State == iaas.Gone:
		s.bury(now, in)
		return
	case in.state == booting && !in.called && t.Public.IsValid() && t.Private.IsValid():
		in.called = true
		s.fx.Connect = append(s.fx.Connect, in)
	}
	in.alive = now
}

// bury gives back what an instance has not used of its money.
func (s *Planner) bury(now time.Time, in *Instance) {
	o, hourly := in.Order, in.Order.Hourly()
	if i := slices.IndexFunc(o.Types, func(t Type) bool { return t.Name == in.Type }); i >= 0 {
		hourly = o.Types[i].Hourly
	}
	in.state, in.Cost = gone, o.rent(hourly, now)+in.traffic
	if in.alive.After(o.Expires.Add(Slack)) {
		in.Cost = hourly.For(now.Sub(o.at)) + in.traffic
		s.Stop(fmt.Errorf("instance %s has outlived its lifetime, so the cap cannot be kept at this provider", in.ID))
	}
	s.fx.Gone = append(s.fx.Gone, in)
}

func (s *Planner) end(in *Instance) {
	in.state, s.lacks = max(in.state, ending), nil
	if s.head == in {
		s.head = nil
	}
}

// Ready says that we are logged in to an instance. It reports whether that is still wanted: only
// then may programs run there, which send traffic.
func (s *Planner) Ready(now time.Time, id string) bool {
	in := s.byID[id]
	if in == nil || in.state != booting {
		return false
	}
	in.state, in.since, in.traffic = ready, now, s.cfg.trafficCost(in.Order.Traffic)
	s.chooseHead()
	return true
}

// Joined says that the pilot of an instance is up.
func (s *Planner) Joined(now time.Time, id string) {
	if in := s.byID[id]; in != nil && in.state == ready {
		in.state, in.since, in.joined = serving, now, now
	}
}

// Left says that the pilot of an instance has left in good order. An instance that the provider
// takes back is left to the provider, which may then not charge for it.
func (s *Planner) Left(now time.Time, id string, takenBack bool) {
	in := s.byID[id]
	if in == nil || in.state >= relaying {
		return
	}
	if in.worked {
		s.failures = 0
	}
	in.state, s.lacks = relaying, nil
	if takenBack {
		s.empty[market{in.Type, true}], in.due = now.Add(EmptyPause), now.Add(spotNotice)
		s.end(in)
	}
}

// Failed says that an instance is of no use.
func (s *Planner) Failed(id, why string) {
	if in := s.byID[id]; in != nil && in.state < ending {
		s.fail(in.Order, fmt.Sprintf("instance %s is given up: %s", id, why))
		s.end(in)
	}
}

// Sealed takes the bytes that an instance has sent, which can send no more.
func (s *Planner) Sealed(id string, out, inner int64) {
	if in := s.byID[id]; in != nil && out >= 0 && inner >= 0 {
		quota := in.Order.Traffic
		in.traffic = min(in.traffic, s.cfg.Fees.Out.Of(min(out, quota))+s.cfg.Fees.Inner.Of(min(inner, InnerTraffic*quota)))
	}
}

// Terminated says that the provider has taken a call to terminate instances, or does not know them.
func (s *Planner) Terminated(list []*Instance) {
	for _, in := range list {
		in.told = true
	}
}

// Head returns the instance that is to carry the site's hub; it is empty while there is none.
func (s *Planner) Head() string {
	if s.head == nil {
		return ""
	}
	return s.head.ID
}

// chooseHead prefers an instance on demand, and then the longest lifetime. It waits for one on
// demand only while no pilot needs a hub.
func (s *Planner) chooseHead() {
	if s.head != nil {
		return
	}
	var best *Instance
	for _, in := range s.live {
		if o := in.Order; in.state >= ready && in.state <= finishing &&
			(best == nil || best.Order.Spot && !o.Spot || best.Order.Spot == o.Spot && o.Expires.After(best.Order.Expires)) {
			best = in
		}
	}
	better := slices.ContainsFunc(s.orders, func(o *Order) bool { return !o.Spot && (o.awaited() || o.inUse()) })
	if best != nil && (!best.Order.Spot || !better || s.has(func(in *Instance) bool { return in.state == serving || in.state == finishing })) {
		s.head = best
	}
}

// needed reports whether other sites, or other instances up to a state, depend on the hub of this one.
func (s *Planner) needed(in *Instance, upTo state) bool {
	if s.public && (in == s.head || s.head == nil && in.state < serving) {
		return true
	}
	return in == s.head && s.has(func(other *Instance) bool { return other != in && other.state <= upTo })
}

func (s *Planner) tickInstance(now time.Time, in *Instance, d Demand) {
	switch waited := now.Sub(in.since); {
	case in.state == ending:
	case !now.Before(in.Order.Expires):
		s.end(in)
	case in.state == booting && waited >= LoginTimeout:
		s.Failed(in.ID, fmt.Sprintf("it let nobody in within %.0f minutes; it needs an image with cloud-init and a subnet that leads to the internet", LoginTimeout.Minutes()))
	case in.state == ready && waited >= JoinTimeout:
		s.Failed(in.ID, fmt.Sprintf("its pilot did not join within %.0f minutes", JoinTimeout.Minutes()))
	case in.state >= serving && d.Busy[in.ID]:
		in.since, in.worked = now, now.Sub(in.joined) >= time.Minute
	case in.state == serving && d.Least > 1 && s.coming(): // the job waits for the others
		in.since = now
	case in.state == serving && waited >= s.cfg.Idle && !s.needed(in, serving):
		if !in.worked {
			s.fail(in.Order, fmt.Sprintf("the job makes no use of instance %s", in.ID))
		}
		s.finish(now, in)
	case in.state == finishing && waited >= max(s.cfg.Idle, time.Minute): // its pilot does not leave
		in.state = relaying
	case in.state == relaying && !s.needed(in, finishing):
		s.end(in)
	}
	if in.state == ending && !now.Before(in.due) && !(in.told && in.State == iaas.Ending) {
		in.due = now.Add(retryPause + listSoon)
		s.fx.Terminate = append(s.fx.Terminate, in)
	}
}

func (s *Planner) finish(now time.Time, in *Instance) {
	in.state, in.since = finishing, now
	s.fx.Finish = append(s.fx.Finish, in)
}

// shrink gives back instances for which there is room elsewhere: first those without a pilot,
// then those without work, the head last. No worker is cut off.
func (s *Planner) shrink(now time.Time, d Demand) {
	spare, sure := s.room(d)-d.Want, d.Others-d.Want // with and without pilots that are still to come
	for _, site := range s.budget.sites {
		for _, in := range site.live {
			if in.state == serving {
				sure += in.Order.Types[0].Workers
			}
		}
	}
	for pass := range 3 {
		for _, in := range slices.Backward(s.live) {
			workers := in.Order.Types[0].Workers
			switch {
			case workers > spare || s.needed(in, serving):
			case in.state < serving:
				s.end(in)
				spare -= workers
			case in.state == serving && workers <= sure && (pass == 2 || pass == 1 && !d.Busy[in.ID]):
				s.finish(now, in)
				spare, sure = spare-workers, sure-workers
			}
		}
	}
}

// Shut says that the run is over, and that its caller removes everything.
func (s *Planner) Shut() {
	for _, o := range s.orders {
		o.waiting, o.closing = false, true
	}
	for _, in := range s.live {
		s.end(in)
	}
}

// Removed says that nothing of the site was left at a time. Then all costs are final.
func (s *Planner) Removed(now time.Time) {
	for _, in := range s.live {
		s.bury(now, in)
	}
	s.live = nil
	for _, o := range s.orders {
		o.unseenCost = min(o.unseenCost, o.rent(o.Hourly(), now))
	}
}
