package job

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// touch marks a worker as changed, to be reported.
func (c *Pilot) touch(w *worker) {
	c.seq++
	w.changed = c.seq
}

// report sends the workers' unacknowledged state changes to the job's primary. Only one report is in flight at a
// time.
func (c *Pilot) report(now time.Duration, fx *Effects) {
	if c.inFlight == 0 && !c.closing && !c.joining() && c.acked < c.seq {
		c.backoff = repeatBackoff.First
		c.send(now, fx)
	}
}

func (c *Pilot) send(now time.Duration, fx *Effects) {
	var unacked []*worker
	for _, w := range c.workers {
		if w.changed > c.acked && w.Rank != noRank && !w.kept {
			unacked = append(unacked, w)
		}
	}
	if len(unacked) == 0 { // the changed workers were removed, which was reported separately
		c.acked, c.inFlight = c.seq, 0
		return
	}
	slices.SortFunc(unacked, func(a, b *worker) int { return cmp.Compare(a.changed, b.changed) })
	unacked = unacked[:min(len(unacked), wire.MaxWorkers)]
	m := &wire.Report{Job: c.job, Epoch: c.epoch, Seq: unacked[len(unacked)-1].changed, Workers: make([]wire.Status, len(unacked))}
	for i, w := range unacked {
		m.Workers[i] = wire.Status{Attempt: w.Attempt, State: w.state, Result: w.result, Of: w.of, Sandbox: w.sandbox}
		if w.origin.Generation.Start > 0 {
			m.Workers[i].Origin = w.origin
		}
		if c.leader.Foreign {
			conceal(&m.Workers[i])
		}
		if w.state == wire.WorkerRunning {
			m.Workers[i].PID = int32(w.pid)
		}
	}
	c.inFlight, c.due = m.Seq, now+c.backoff
	fx.send(c.primary, m)
}

// conceal prepares a status for a manager of another site. Warnings name files, and digests are the keys with which
// files are fetched. The manager needs to know only whether there are files.
func conceal(s *wire.Status) {
	hide := func(d *wire.Digest) {
		if !d.IsZero() {
			*d = sha256.Sum256(d[:])
		}
	}

	hide(&s.Origin.From.Root)
	hide(&s.Origin.From.Times)
	if s.Result != nil {
		result := *s.Result
		hide(&result.Root)
		hide(&result.Times)
		result.Warnings = nil
		s.Result = &result
	}
}

func (c *Pilot) gone(a wire.Attempt) *wire.Report {
	return &wire.Report{Job: c.job, Epoch: c.epoch, Workers: []wire.Status{{Attempt: a, State: wire.WorkerGone}}}
}

// Pending reports whether the primary has yet to acknowledge a change of the workers.
func (c *Pilot) Pending() bool { return c.acked < c.seq }

// Ack handles the acknowledgement of a report.
func (c *Pilot) Ack(now time.Duration, seq uint64, fx *Effects) {
	if seq > c.seq || seq <= c.acked {
		return
	}
	c.acked = seq
	if seq >= c.inFlight {
		c.inFlight = 0
	}
	c.report(now, fx)
}

// Up records that the job's primary is reachable, and repeats the unacknowledged messages.
func (c *Pilot) Up(now time.Duration, fx *Effects) {
	if c.joining() {
		c.rejoin(now, fx)
	}
	c.inFlight = 0
	c.report(now, fx)
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Up(now, sx) })
}

// remindAfter is how long a pilot waits for a lease renewal before it reports its workers again. It is
// longer than two renewal intervals of any job.
const remindAfter = 70 * time.Second

// Remind handles an advert of the job. If the primary advertises the job but no longer renews this pilot's lease,
// it considers the pilot dead. The workers would then occupy their slots for the whole lease. So Remind reports
// the workers again, the primary stops them, and the slots become free.
func (c *Pilot) Remind(now time.Duration, ad *wire.Advert, fx *Effects) {
	if !c.Obeys(ad.Primary) || now < c.renewed+remindAfter {
		return
	}
	c.renewed = now
	for _, w := range c.workers {
		if w.state < wire.WorkerExited || c.queue != nil {
			c.touch(w)
		}
	}
	c.report(now, fx)
}
