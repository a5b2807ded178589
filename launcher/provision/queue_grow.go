package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Times of grow orders.
const (
	growTimeout = 45 * time.Second // for the hub's answer: it lets a command under way end
	growPause   = 2 * time.Second  // between two orders
	growFirst   = 20 * time.Second // before the first: many runs are over by then
	growEvery   = time.Minute      // between two commands of the hub's of a kind
	growAway    = 30 * time.Second // the launcher is silent before the hub acts for it
	growLife    = 24 * time.Hour   // of an order, as long as a hub may admit pilots
	growRenew   = 4 * time.Hour    // after which an order is given anew, so that it lasts for a night
)

// growName is the name of the script that a hub submits.
const growName = "grow"

// growth is what the loop knows of the hub's order. The order tells the hub what to do while
// the launcher is away: replace lost pilots, and cancel waiting ones that nobody wants.
type growth struct {
	script *growScript // nil before it was made
	never  bool        // nothing can be rendered for this queueing system
	jobs   []gat.JobID // that the hub has submitted

	order wire.GrowOrder // the last one that was accepted
	hub   wire.NodeID    // that accepted it
	away  int64          // the site's awayAt at the last look

	first   time.Time   // no order is sent before
	sending bool        // an order is under way
	to      wire.NodeID // the hub that the last order was sent to
	again   time.Time   // that hub gets no other order before
}

// A growScript is what a hub needs to submit a pilot. It does not change.
type growScript struct {
	spec  gat.JobSpec
	texts gat.SubmitScripts
	token string // the name of the one that its pilots join by
	hub   wire.NodeID
	made  time.Time
}

// usableScript returns the script, or nil if its pilots may not be able to join any more. A hub that left
// has removed the files, and tokens give way to newer ones.
func (l *queueLoop) usableScript(hub wire.NodeID) *growScript {
	s := l.growth.script
	if s == nil || s.hub != hub || time.Since(s.made) > growRenew || !slices.ContainsFunc(l.tokens, func(t wire.Token) bool { return t.Name == s.token }) {
		return nil
	}
	return s
}

// current reports whether the script asks for the wall time that the jobs need now.
func (b *queueSite) current(s *growScript) bool {
	return s != nil && s.spec.Resources.Walltime == b.job(1).Resources.Walltime
}

// HubPilots returns how many pilots the site's hub may submit while it manages a sweep without
// the launcher. It returns false if the hub cannot submit pilots.
func (r *Site) HubPilots() (n int, ok bool) {
	d, ok := r.driver.(hubSubmitter)
	if !ok || !r.traits.Hub {
		return 0, false
	}
	return d.hubPilots(), true
}

// A hubSubmitter is a driver whose hub can submit pilots.
type hubSubmitter interface{ hubPilots() int }

// hubPilots allows, for each pilot, its successors during the lease and three losses. A wall time
// that the sites file does not fix may change, so it counts as one hour at most.
func (b *queueSite) hubPilots() int {
	r := b.r
	if r.site.MaxCoreHours > 0 || r.site.Shape == gat.Multi {
		return 0 // a hub counts neither core hours nor the pilots of a job
	}
	walltime := cmp.Or(r.site.Walltime, min(time.Duration(b.asked.Load()), time.Hour), time.Hour)
	return min(wire.MaxGrowJobs, r.request.Count()*(3+int(r.lease()/walltime)))
}

// updateOrder sends the hub a new order if it needs one. If it is too early for that, it
// returns when to try again.
func (l *queueLoop) updateOrder(now time.Time) (again time.Time) {
	b, g := l.b, &l.growth
	hub := l.r.hubLinked(b.head)
	if g.never || g.sending || l.r.deps.Demand.Over() || l.inside || hub.IsZero() || l.submissions == 0 {
		return time.Time{}
	}
	if l.submitting {
		return time.Time{} // the order would lack the new jobs, and the hub would submit them again
	}
	if g.first.IsZero() {
		g.first = now
		if l.r.cfg.Poll == 0 {
			g.first = now.Add(growFirst)
		}
	}
	if now.Before(g.first) {
		return g.first
	}
	o := l.orderNow()
	if away := l.r.awayAt.Load(); away != g.away { // the hub may have something to tell
		g.away, g.hub = away, wire.NodeID{}
	}
	if o == nil || g.hub == hub && same(o, &g.order) && b.current(l.usableScript(hub)) {
		return now.Add(growRenew / 4)
	}
	if g.to == hub && now.Before(g.again) {
		return g.again
	}
	o.Seq = g.order.Seq + 1
	g.sending, g.to, g.again = true, hub, now.Add(growPause)
	l.spawn(func(ctx context.Context) {
		accepted, err := b.sendOrder(ctx, hub, o)
		b.call(func(l *queueLoop) { l.orderSent(o, accepted, err) })
	})
	return time.Time{}
}

// orderNow is what the hub should do if it were alone now; nil when no order can express that.
func (l *queueLoop) orderNow() *wire.GrowOrder {
	o := &wire.GrowOrder{Every: growEvery, Away: growAway, TTL: growLife}
	if l.r.cfg.Poll > 0 {
		o.Every, o.Away = l.r.cfg.Poll, growAway/2
	}
	for _, id := range l.queue.Useful() {
		if !wire.IsGrowJob(string(id)) || len(o.Jobs) == wire.MaxGrowJobs {
			return nil
		}
		o.Jobs = append(o.Jobs, string(id))
	}
	pilots, most := l.queue.Wanted()
	if l.r.site.MaxCoreHours > 0 || l.r.site.Shape == gat.Multi {
		most = 0 // a hub counts neither core hours nor the pilots of a job
	}
	o.Pilots, o.Most = uint32(pilots), uint32(most)
	return o
}

// same reports whether two orders ask for the same.
func same(a, b *wire.GrowOrder) bool {
	return a.Pilots == b.Pilots && a.Most == b.Most && slices.Equal(a.Jobs, b.Jobs)
}

// orderSent takes the result of sendOrder.
func (l *queueLoop) orderSent(o *wire.GrowOrder, accepted bool, err error) {
	g := &l.growth
	g.sending, g.never = false, errors.Is(err, gat.ErrCannot)
	if g.hub = (wire.NodeID{}); accepted {
		g.order, g.hub = *o, g.to
	}
	if err != nil && l.r.p.work.Err() == nil {
		g.again = time.Now().Add(growFirst)
		l.r.deps.Log.Info("no order for the hub", "site", l.r.site.Name, "error", err)
	}
}

// sendOrder first takes over what the hub has done. If that makes the order out of date, it
// sends nothing. It reports whether the hub has the order.
func (b *queueSite) sendOrder(ctx context.Context, hub wire.NodeID, o *wire.GrowOrder) (bool, error) {
	told, err := b.askHub(ctx, hub, &wire.GrowOrder{})
	if err != nil {
		return false, err
	}
	if news, err := b.takeOver(told); err != nil || news {
		return false, err
	}
	texts, err := b.growTexts(ctx, hub)
	if err != nil {
		return false, err
	}
	o.Submit, o.Status, o.Cancel = texts.Submit, texts.Status, texts.Cancel
	o.Seq = max(o.Seq, told.Seq+1)
	told, err = b.askHub(ctx, hub, o)
	if err != nil {
		return false, err
	}
	if told.Seq != o.Seq {
		return false, fmt.Errorf("the hub has order %d, not %d", told.Seq, o.Seq)
	}
	return true, nil
}

// askHub gives the hub an order, or asks what it has done under the last one.
func (b *queueSite) askHub(ctx context.Context, hub wire.NodeID, o *wire.GrowOrder) (*wire.Grown, error) {
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	told, err := b.r.deps.Hubs.Grow(ctx, hub, o)
	if err == nil && told.Error != "" {
		b.r.deps.Log.Info("a command of the hub's failed", "site", b.r.site.Name, "error", told.Error)
	}
	return told, err
}

// takeOver makes the jobs that the hub has submitted ours, and notes those it has
// cancelled. It reports whether there was anything new.
func (b *queueSite) takeOver(told *wire.Grown) (news bool, err error) {
	var grown, cancelled []gat.JobID
	b.call(func(l *queueLoop) {
		for _, j := range told.Jobs {
			id := gat.JobID(j.ID)
			switch {
			case j.Cancelled && !l.queue.Dropped(id):
				cancelled = append(cancelled, id)
			case j.State == wire.GrowDone && l.queue.Unseen(id) && l.wasAway():
				l.queue.Drop([]gat.JobID{id})
			case j.Ours && !j.Cancelled && j.State != wire.GrowDone && !slices.Contains(l.growth.jobs, id):
				grown = append(grown, id)
			}
		}
	})
	if len(grown)+len(cancelled) == 0 {
		return false, nil
	}
	if err := b.recordFound(grown); err != nil {
		return false, err
	}
	b.r.warn(fmt.Sprintf("while the connection was away the hub submitted %d %s and cancelled %d",
		len(grown), format.Plural(len(grown), "pilot"), len(cancelled)))
	b.call(func(l *queueLoop) {
		l.growth.jobs = append(l.growth.jobs, grown...)
		l.queue.Adopt(time.Now(), grown)
		l.queue.Drop(cancelled)
		l.follow(grown, 1)
	})
	return true, nil
}

// growTexts renders what the hub needs to submit a pilot and puts the script at the head node, unless
// that is up to date.
func (b *queueSite) growTexts(ctx context.Context, hub wire.NodeID) (*gat.SubmitScripts, error) {
	var old *growScript
	var most int
	b.call(func(l *queueLoop) { old, most = l.usableScript(hub), l.queue.Limit() })
	if b.current(old) {
		return &old.texts, nil
	}
	r := b.r
	s := growScript{spec: b.job(1), hub: hub, made: time.Now().Round(0)}
	s.spec.Resources.Shape, s.spec.Resources.Nodes = gat.Single, 0
	file := path.Join(b.head.SessionDir(r.cfg.Session), r.fileName(growName))
	var err error
	if walltime := s.spec.Resources.Walltime; old != nil {
		s = *old
		s.spec.Resources.Walltime = walltime
	} else {
		// Find out whether the backend can render a script before a token is made for it.
		probe := s.spec
		probe.Argv = []string{"/bin/true"}
		if _, err := r.gat.Grow(ctx, probe, file); err != nil {
			return nil, err
		}
		token := newToken(wire.RolePilot, joinsPerPilot*(most+b.hubPilots()))
		if err := b.equip(ctx, &s.spec, token); err != nil {
			return nil, err
		}
		s.token = token.Name
	}
	if s.texts, err = r.gat.Grow(ctx, s.spec, file); err != nil {
		return nil, err
	}
	if err := b.head.Gat.Put(ctx, file, 0o600, bytes.NewReader(s.texts.Script)); err != nil {
		return nil, gat.AtSite(r.site.Name, err)
	}
	b.call(func(l *queueLoop) { l.growth.script = &s })
	return &s.texts, nil
}
