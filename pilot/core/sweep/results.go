package sweep

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sendable returns how many batches, from the first one on that a pilot has not seen, can be sent.
func (p *pilot) sendable() int {
	if i := slices.IndexFunc(p.batches, func(b batch) bool { return b.preparing }); i >= 0 {
		return i
	}
	return len(p.batches)
}

// unsent reports whether there is a batch that was never sent and can be.
func (p *pilot) unsent() bool {
	n := p.sendable()
	return n > 0 && p.batches[n-1].sent == 0
}

// send tells a pilot all that it is not known to know.
func (d *Dispatcher) send(now time.Duration, p *pilot, fx *Effects) {
	m := &wire.Tasks{Job: d.job, Life: p.life, Term: p.term, After: p.seen, Known: p.known, Home: p.home}
	news := false
	for i := range p.batches[:p.sendable()] {
		b := &p.batches[i]
		b.again = b.sent != 0
		if !b.again {
			b.sent, news = max(now, 1), true
		}
		m.Batches = append(m.Batches, b.Batch)
	}
	if news {
		p.backoff = repeatBackoff.First
	} else {
		p.backoff = repeatBackoff.Next(p.backoff)
	}
	p.due = now + p.backoff
	p.told, p.tellAt = p.home, 0
	fx.Orders = append(fx.Orders, Order{p.id, m})
}

// Report takes a pilot's report, and answers it.
func (d *Dispatcher) Report(now time.Duration, from wire.NodeID, rep *wire.TaskReport, fx *Effects) {
	p := d.index[from]
	if p == nil || rep.Life < p.life || rep.Term > p.term {
		return
	}
	if rep.Life > p.life {
		if len(p.gathers) > 0 {
			return // what is on its way from its former life fails first
		}
		if p.life != 0 {
			d.Lost(from)
		}
		p.life, p.known, p.home, p.told, p.replay = rep.Life, 0, 0, 0, 0
	}
	if rep.Term < p.term {
		d.send(now, p, fx)
		return
	}
	for len(p.batches) > 0 && p.batches[0].Seq <= rep.Seen && p.batches[0].sent != 0 {
		b := &p.batches[0]
		if rtt := now - b.sent - rep.Delay; b.Seq == rep.Seen && !b.again && rtt >= 0 {
			p.rtt = max(mean(p.rtt, rtt), 1)
		}
		p.seen = b.Seq
		p.batches = p.batches[1:]
	}
	for i := range rep.Bundles {
		if b := &rep.Bundles[i]; b.Seq == p.known+1 {
			p.known = b.Seq
			d.take(p, b, fx)
			if b.Seq <= p.replay {
				d.answering(now)
			}
		}
	}
	p.settle(now)
	if len(p.order) > 2*p.given+64 {
		p.order = slices.DeleteFunc(p.order, func(i uint32) bool { return !d.has(p, i) })
	}
	d.judge(fx)
	if p.pace == 0 && p.took > 0 { // its first result: it need not wait for a Tick to get its share
		d.look(now)
	}
	d.feed(now, p, fx)
	d.checkFails()
	if len(rep.Bundles) > 0 || rep.Seen == 0 || p.unsent() {
		d.send(now, p, fx)
	}
}

// mean adds a measurement to an average, of which the first is all of it.
func mean(old, v time.Duration) time.Duration {
	if old == 0 {
		return v
	}
	return (7*old + v) / 8
}

// take follows what ended, and asks for the results that count.
func (d *Dispatcher) take(p *pilot, b *wire.Bundle, fx *Effects) {
	var want, again []wire.TaskEnd
	at := p // where the results are
	p = d.ranBy(at, b)
	if p == nil {
		return
	}
	for _, e := range b.Ended {
		if int(e.Index) >= len(d.tasks) {
			continue
		}
		t := &d.tasks[e.Index]
		if t.state == taskComing && at != p && t.pilot == p.index && t.attempt == e.Attempt {
			t.heldByHub = true // its pilot may be gone before all is fetched from there
			want = append(want, e)
			continue
		}
		if d.spec.Manager && t.state == taskDone && t.holder != 0 && at != p && t.pilot == p.index && t.attempt == e.Attempt {
			t.liesAt(at) // the hub outlives the pilot
		}
		if t.state != taskGiven && t.state != taskWaits {
			continue
		}
		switch old := b.Seq <= at.replay; {
		case !old && t.earlier == e.Attempt && t.owner == p.index && e.Exit.Reason == wire.ExitProgram:
			d.release(e.Index, nil) // its pilot was lost, and is back with the result first
			t.pilot, t.attempt = p.index, e.Attempt
		case !old && t.pilot == p.index && t.attempt == e.Attempt:
		case !at.rejoined || !d.mayHave(at, t) || !d.adopt(p, e):
			continue // it was not given this task, or another attempt counts
		}
		if t.state == taskGiven {
			p.given--
			if t.recalled && p.back > 0 {
				p.back--
			}
		}
		if e.Exit.Reason == wire.ExitDrained {
			d.queue(e.Index)
			continue
		}
		p.took, d.took = max(mean(p.took, e.Took), 1), max(mean(d.took, e.Took), 1)
		if e.Exit.OK() {
			p.host.wellAt()
		} else {
			d.failedAt(p.host, e.Index)
			if d.retry(t, e.Exit.Reason) {
				t.retried |= attemptBit(e.Attempt)
				d.queue(e.Index)
				again = append(again, e)
				continue
			}
			d.fails++
		}
		d.wait.remove(e.Index)
		t.state, t.reason, t.status = taskComing, e.Exit.Reason, statusOf(e.Exit)
		if d.spec.Manager {
			t.liesAt(at)
		}
		want = append(want, e)
	}
	if len(again) > 0 {
		fx.Again = append(fx.Again, Again{p.id, again, wire.Reason{Code: wire.ReasonRetry}})
	}
	if len(want) == 0 {
		return
	}
	g := gather{bundle: *b}
	g.bundle.Ended = want
	if d.spec.Manager || b.Root.IsZero() {
		d.gathered(at, &g, "", fx)
		return
	}
	at.gathers = append(at.gathers, g)
	d.asks = append(d.asks, BundleCollect{d.job, at.id, g.bundle})
	d.ask(fx)
}

// ask has results fetched, not too many bundles at once: after a night there are thousands.
func (d *Dispatcher) ask(fx *Effects) {
	for len(d.asks) > 0 && d.coming < maxComing {
		fx.BundleCollects = append(fx.BundleCollects, d.asks[0])
		d.asks = d.asks[1:]
		d.coming++
	}
}

// retry reports whether a task that has failed runs once more.
func (d *Dispatcher) retry(t *task, why wire.ExitReason) bool {
	switch {
	case why == wire.ExitLimit: // it would again
		return false
	case why == wire.ExitProgram:
		t.retries++
		return int(t.retries) <= d.spec.Retries
	}
	t.losses++
	return t.losses < maxLosses
}

// statusOf is the exit status that a shell would show.
func statusOf(e wire.Exit) int32 {
	if e.Signal != 0 {
		return 128 + int32(e.Signal)
	}
	return e.Code
}

// settle finds out up to which bundle all is at home, and sees to the pilot being told.
func (p *pilot) settle(now time.Duration) {
	p.gathers = slices.DeleteFunc(p.gathers, func(g gather) bool { return g.ended })
	p.home = p.known
	if len(p.gathers) > 0 {
		p.home = p.gathers[0].bundle.Seq - 1
	}
	if len(p.unrecorded) > 0 {
		p.home = min(p.home, slices.Min(p.unrecorded)-1)
	}
	switch {
	case p.home <= p.told:
	case p.slots == 0: // it may want to leave
		p.tellAt = max(now, 1)
	case p.tellAt == 0:
		p.tellAt = now + quietPause
	}
}

// Prepared takes the file set with the own inputs of a batch's tasks or, when err is not empty, the
// news that there is none: then they cannot run.
func (d *Dispatcher) Prepared(now time.Duration, seq uint64, root, times wire.Digest, err string, fx *Effects) {
	for _, p := range d.pilots {
		i := slices.IndexFunc(p.batches, func(b batch) bool { return b.Seq == seq })
		if i < 0 {
			continue
		}
		b := &p.batches[i]
		b.preparing, b.Root, b.Times = false, root, times
		if err != "" {
			d.giveUp(p, b.Batch, wire.ErrorReason(err), fx)
			p.batches = slices.Delete(p.batches, i, i+1)
		}
		return
	}
}

// giveUp ends the tasks of a batch that was never sent.
func (d *Dispatcher) giveUp(p *pilot, b wire.Batch, why wire.Reason, fx *Effects) {
	var ended []wire.TaskEnd
	for _, r := range b.Ranges {
		for i := r.First; i < r.First+r.Count; i++ {
			if t := &d.tasks[i]; d.has(p, i) {
				t.state, t.reason = taskGivenUp, wire.ExitStagingFailed
				p.given--
				d.left--
				if !d.spec.Manager { // else the launcher runs it later
					d.fails++
				}
				ended = append(ended, wire.TaskEnd{Index: i, Attempt: t.attempt, Exit: wire.Exit{Reason: t.reason, Why: why}})
			}
		}
	}
	for part := range slices.Chunk(ended, wire.MaxEnded) {
		fx.Done = append(fx.Done, Done{p.id, wire.Bundle{Ended: part}})
	}
}

// Gathered tells that the results of a bundle are at home or, when err is not empty, that they cannot be
// had: then its tasks run again.
func (d *Dispatcher) Gathered(now time.Duration, node wire.NodeID, seq uint64, err string, fx *Effects) {
	p := d.index[node]
	if p == nil {
		return
	}
	if i := slices.IndexFunc(p.gathers, func(g gather) bool { return g.bundle.Seq == seq }); i >= 0 {
		d.coming--
		d.ask(fx)
		d.gathered(p, &p.gathers[i], err, fx)
		p.settle(now)
	}
}

func (d *Dispatcher) gathered(p *pilot, g *gather, err string, fx *Effects) {
	g.ended = true
	ran := d.ranBy(p, &g.bundle)
	why := wire.Reason{Code: wire.ReasonResultsLost, Detail: wire.Text(err)}
	var done, again []wire.TaskEnd
	for _, e := range g.bundle.Ended {
		t := &d.tasks[e.Index]
		if t.pilot != ran.index || t.attempt != e.Attempt || t.state != taskComing {
			continue // it runs again
		}
		if err != "" && t.heldByHub && ran == p {
			continue // it comes from the hub
		}
		t.state = taskDone
		if err != "" {
			d.forgive(e.Index)
			if d.retry(t, wire.ExitLost) {
				d.queue(e.Index)
				again = append(again, e)
				continue
			}
			t.state, t.reason = taskGivenUp, wire.ExitLost
			e.Exit = wire.Exit{Reason: wire.ExitLost, Why: why}
			d.fails++
		}
		d.left--
		done = append(done, e)
	}
	if len(again) > 0 {
		fx.Again = append(fx.Again, Again{p.id, again, why})
	}
	if len(done) > 0 {
		b := g.bundle
		b.Ended = done
		fx.Done = append(fx.Done, Done{p.id, b})
		if d.spec.AwaitRecord {
			p.unrecorded = append(p.unrecorded, b.Seq)
			d.unrecorded++
		}
	}
}

// Recorded answers a [Done]: the results are in their place and in the table, where the next launcher
// would find them. The node may remove its copy.
func (d *Dispatcher) Recorded(now time.Duration, node wire.NodeID, seq uint64) {
	p := d.index[node]
	if p == nil {
		return
	}
	if i := slices.Index(p.unrecorded, seq); i >= 0 {
		p.unrecorded = slices.Delete(p.unrecorded, i, i+1)
		d.unrecorded--
		p.settle(now)
	}
}
