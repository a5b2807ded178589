package provision

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A queueLoop owns the changing state of a site with a queueing system. One goroutine
// runs all its methods, so it has no lock.
//
// The loop never waits for a login, a disk or another loop. For such work it starts a
// goroutine, which hands its result back by [queueSite.call]. Therefore everybody may wait
// for this loop, also the loop of the launcher's node.
type queueLoop struct {
	b *queueSite
	r *Site

	phase phase
	queue *queue.Queue

	submitting  bool // a submission is under way
	submissions int
	tokens      []wire.Token // of the latest submissions
	doubt       doubt        // about the last submission
	growth      growth       // what the hub does while the launcher is away

	ownTokens map[gat.JobID]string // their names; see [queueSite.submitApart]
	hubs      []string             // the public ones, at the last step

	unwanted   []gat.JobID // to be cancelled next
	cancelling bool        // a cancellation is under way

	inside  bool // the launcher calls pilots through the scheduler
	reached bool // a pilot has called by itself

	toldFailure bool // the user knows why the site was given up
	toldSilence bool // the user knows that the scheduler did not answer

	left chan struct{} // closed when no pilot is up; nil unless drain waits for that
}

// A phase is a part of a loop's life. They follow in this order.
type phase int

const (
	preparing phase = iota // the site is not ready for submissions
	active                 // the loop submits and cancels
	stopped                // the session ends; the loop only counts pilots
)

func newQueueLoop(b *queueSite) *queueLoop {
	site := b.r.site
	limits := queue.Limits{
		Pilots:   b.r.request.Count(),
		Lost:     maxRestarts * b.r.request.Count(),
		Patience: holdTimeout(site),
		Join:     joinPatience,
		Setup:    setupPatience(b.r.site),
		Settle:   b.r.cfg.Idle,
		Cores:    pilotResources(&b.r.request).Cores,
		CoreTime: time.Duration(site.MaxCoreHours * float64(time.Hour)),
	}
	if site.NoHub {
		limits.Join, limits.Setup = callSoon, 0
	}
	return &queueLoop{b: b, r: b.r, queue: queue.New(limits), inside: site.NoHub, ownTokens: make(map[gat.JobID]string)}
}

type loopCall struct {
	f    func(*queueLoop)
	done chan struct{}
}

// call runs f on the loop and returns when the loop has acted on the change, so that
// mayGrow is up to date. It does nothing once the loop has ended. The caller holds no lock.
func (b *queueSite) call(f func(*queueLoop)) {
	c := loopCall{f, make(chan struct{})}
	select {
	case b.calls <- c:
		<-c.done
	case <-b.r.p.life.Done():
	}
}

func (b *queueSite) nudge() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (l *queueLoop) run() {
	var due <-chan time.Time
	for {
		select {
		case c := <-l.b.calls:
			c.f(l)
			due = l.step()
			close(c.done)
		case <-l.b.wake:
			due = l.step()
		case <-due:
			due = l.step()
		case <-l.r.p.life.Done():
			return
		}
	}
}

// step does what the state asks for. The channel tells when the next step is due; it is nil
// when only an event can bring more to do.
func (l *queueLoop) step() <-chan time.Time {
	if l.left != nil && l.queue.Counts().Up == 0 {
		close(l.left)
		l.left = nil
	}
	if l.phase != active || l.r.p.work.Err() != nil {
		return nil
	}
	now := time.Now()
	l.checkHubs()
	l.updateDemand(now)
	d := l.queue.Next(now)
	l.do(d)
	l.publish(now)
	next := d.Next
	if at := l.updateOrder(now); !at.IsZero() && (next.IsZero() || at.Before(next)) {
		next = at
	}
	if next.IsZero() {
		return nil
	}
	return time.After(time.Until(next))
}

// updateDemand tells the queue whether more pilots are wanted.
func (l *queueLoop) updateDemand(now time.Time) {
	r := l.r
	wanted, ending := r.deps.Demand.Wants(now, r.site.Name)
	if r.waitsForWork() && l.submissions == 0 {
		wanted = true // the first pilots are submitted ahead of their work
	}
	if (r.waitsForWork() || r.runsTasks()) && r.deps.Cloud.Renting() {
		wanted = true // later jobs and tasks can run here instead of on paid instances
	}
	l.queue.Full(now, !wanted)
	l.queue.Ending(ending)
}

// spawn does work that may wait on a goroutine of its own.
func (l *queueLoop) spawn(work func(context.Context)) {
	p := l.r.p
	p.deploys.Go(func() { work(p.work) })
}

// do starts what the queue has decided.
func (l *queueLoop) do(d queue.Do) {
	b, r := l.b, l.r
	if d.Drain {
		r.warn(fmt.Sprintf("max_core_hours = %g is reached: its pilots leave", r.site.MaxCoreHours))
		d.Cancel = l.queue.Unfinished()
	}
	l.withdraw(slices.Concat(d.Cancel, d.Late, d.Ended))
	l.unwanted = append(l.unwanted, d.Cancel...)
	if ids := l.unwanted; len(ids) > 0 && !l.cancelling {
		l.unwanted, l.cancelling = nil, true
		l.spawn(func(ctx context.Context) {
			b.cancel(ctx, ids)
			b.call(func(l *queueLoop) { l.cancelling = false })
		})
	}
	switch reached := l.reached; {
	case l.inside:
		for _, id := range d.Late {
			for node := range l.queue.Pilots(id) {
				r.wg.Go(func() { b.stayInside(r.p.life, id, node) })
			}
		}
	case len(d.Late) > 0:
		l.spawn(func(ctx context.Context) { b.late(ctx, d.Late, reached) })
	case len(d.Slow) > 0:
		l.spawn(func(ctx context.Context) { b.slow(ctx, d.Slow, reached) })
	}
	if len(d.Ended) > 0 && l.wasAway() {
		l.queue.Drop(d.Ended)
		b.nudge()
	} else if len(d.Ended) > 0 {
		l.spawn(func(ctx context.Context) {
			b.failed(ctx, d.Ended, func(id gat.JobID) error { return fmt.Errorf("job %s ended before its pilot called", id) })
		})
	}
	if doubt := l.doubt; d.Submit > 0 {
		l.submitting = true
		l.spawn(func(ctx context.Context) { b.submit(ctx, d.Submit, doubt) })
	}
}

func (l *queueLoop) pilotUp(p wire.Peer) {
	l.reached = l.reached || !l.inside
	if l.queue.Up(time.Now(), gat.JobID(p.Job), p.ID, int(p.Offer.Cores)) {
		l.r.deps.Log.Info("the scheduler runs a job again", "site", l.r.site.Name, "job", p.Job, "node", p.Name)
	}
	longest := cmp.Or(l.r.site.Walltime, l.b.maxWalltime)
	l.r.deps.Observer.Lasts(time.Now(), p, cmp.Or(time.Duration(l.b.asked.Load()), longest), longest)
	counts := l.queue.Counts()
	l.r.change(func(c *record.SiteChanged) {
		countUp(c, p)
		c.Queued, c.Held = counts.Queued, counts.Held
	})
}

func (l *queueLoop) pilotDown(p wire.Peer, reason wire.Reason) {
	why := queue.Lost
	if l.wasAway() {
		why = queue.Expired
	}
	if l.r.unneeded(reason) {
		why = queue.Unneeded
		l.r.deps.Signer.Revoke(l.ownTokens[gat.JobID(p.Job)])
	}
	switch reason.Code {
	case wire.ReasonWalltime, wire.ReasonLifetime:
		why = queue.Expired
		l.r.deps.Signer.Revoke(l.ownTokens[gat.JobID(p.Job)]) // makes room for the token of its successor
	case wire.ReasonRequeued:
		why = queue.Restarted
		l.r.deps.Log.Info("the scheduler runs a job again", "site", l.r.site.Name, "job", p.Job, "node", p.Name)
	}
	l.queue.Down(time.Now(), p.ID, why)
}

// publish tells the user and the session's jobs what has changed.
func (l *queueLoop) publish(now time.Time) {
	r := l.r
	c, hours, growing := l.queue.Counts(), l.queue.Spent(now).Hours(), l.queue.MayGrow()
	err := l.queue.Err()
	failed := err != nil && !l.toldFailure
	if failed {
		l.toldFailure = true
		err = gat.AtSite(r.site.Name, err)
		r.update(func() { r.err = err })
	}
	r.changeIfNew(func(s *record.SiteChanged) {
		s.Queued, s.Held = c.Queued, c.Held
		s.Since, s.Start = c.Since.Round(0), c.Start.Round(0)
		s.Reason = gat.TrimSite(r.site.Name, strings.Join(strings.Fields(c.Reason), " "))
		if math.Abs(hours-s.CoreHours) >= 0.1 {
			s.CoreHours = rounded3(hours)
		}
		switch {
		case failed && c.Up == 0 && !growing:
			s.State, s.Error = record.SiteFailed, format.OneLine(err)
		case failed:
			s.Error = format.OneLine(err)
		case c.Up == 0 && (c.Queued+c.Starting > 0 || c.Reason != "") && (s.State == record.SiteStarting || s.State == record.SiteUp):
			s.State = record.SiteQueued
		}
	})
	// This comes last: a job that ends for want of pilots must find the reason.
	if l.b.growing.Swap(growing) != growing {
		r.deps.Observer.Changed()
	}
}

// rounded3 keeps three digits after the point.
func rounded3(x float64) float64 { return math.Round(x*1000) / 1000 }
