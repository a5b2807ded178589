package job

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Reporter sends the state changes of a pilot's workers to the job's primary, until they are acknowledged.
type Reporter struct {
	job        wire.JobID
	epoch      uint32
	leadership *Leadership
	tasks      *TaskQueue
	workers    *WorkerSet

	acked    uint64       // the job's primary has acknowledged the workers' state changes up to this number
	inFlight uint64       // Seq of the unacknowledged report; 0 means none
	due      mono.Instant // when the unacknowledged report or Rejoin message is repeated
	backoff  time.Duration
}

// report sends the workers' unacknowledged state changes to the job's primary. Only one report is in flight at a
// time.
func (r *Reporter) report(now mono.Instant, fx *Effects) {
	maySend := r.inFlight == 0 && !r.workers.closing && !r.tasks.joining()
	if maySend && r.Pending() {
		r.backoff = repeatBackoff.First
		r.send(now, fx)
	}
}

func (r *Reporter) send(now mono.Instant, fx *Effects) {
	var unacked []*worker
	for _, w := range slices.Concat(r.workers.all, r.workers.departed) {
		if w.changed > r.acked && w.Rank != noRank && !w.kept {
			unacked = append(unacked, w)
		}
	}

	if len(unacked) == 0 { // the changed workers were removed, which was reported separately
		r.acked = r.workers.seq
		r.inFlight = 0
		return
	}

	slices.SortFunc(unacked, func(a, b *worker) int { return cmp.Compare(a.changed, b.changed) })
	unacked = unacked[:min(len(unacked), wire.MaxWorkers)]
	m := &wire.Report{Job: r.job, Epoch: r.epoch, Seq: unacked[len(unacked)-1].changed, Workers: make([]wire.Status, len(unacked))}
	for i, w := range unacked {
		m.Workers[i] = wire.Status{Attempt: w.Attempt, State: w.state, Result: w.result, Of: w.of, Sandbox: w.sandbox}
		if w.origin.Generation.Start > 0 {
			m.Workers[i].Origin = w.origin
		}
		if r.leadership.leader.Foreign {
			conceal(&m.Workers[i])
		}
		if w.state == wire.WorkerRunning {
			m.Workers[i].PID = int32(w.pid)
		}
	}

	r.inFlight = m.Seq
	r.due = now.Add(r.backoff)
	fx.send(r.leadership.primary, m)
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

// touchRunning adds the running workers of a gang to the next report. The primary may have given them up during an
// outage, and then stops them.
func (r *Reporter) touchRunning() {
	for _, w := range r.workers.all {
		if w.running() && r.tasks.queue == nil {
			r.workers.touch(w)
		}
	}
}

// RepeatRunning reports the running workers of a gang again, so that the primary stops those that it has given up.
func (r *Reporter) RepeatRunning(now mono.Instant, fx *Effects) {
	r.touchRunning()
	r.report(now, fx)
}

// Pending reports whether the primary has yet to acknowledge a change of the workers.
func (r *Reporter) Pending() bool { return r.acked < r.workers.seq }

// Ack handles the acknowledgement of a report.
func (r *Reporter) Ack(now mono.Instant, seq uint64, fx *Effects) {
	if seq > r.workers.seq || seq <= r.acked {
		return
	}
	r.acked = seq
	r.workers.departed = slices.DeleteFunc(r.workers.departed, func(w *worker) bool { return w.changed <= seq })
	if seq >= r.inFlight {
		r.inFlight = 0
	}
	r.report(now, fx)
}

// Up records that the job's primary is reachable, and repeats the unacknowledged messages.
func (p *Pilot) Up(now mono.Instant, fx *Effects) {
	if p.Tasks.joining() {
		p.rejoin(now, fx)
	}
	p.Reports.inFlight = 0
	p.Reports.report(now, fx)
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { p.Tasks.queue.Up(now, sx) })
}

// remindAfter is how long a pilot waits for a lease renewal before it reports its workers again. It is
// longer than two renewal intervals of any job.
const remindAfter = 70 * time.Second

// Remind handles an advert of any job. If this job's primary sends adverts but no longer renews this pilot's lease,
// it considers the pilot dead or has ended the job. The workers would then occupy their slots for the whole lease.
// So Remind reports the workers again, the primary stops them, and the slots become free.
func (p *Pilot) Remind(now mono.Instant, ad *wire.Advert, fx *Effects) {
	if !p.Obeys(ad.Primary) || now < p.Leadership.renewed.Add(remindAfter) {
		return
	}
	p.Leadership.renewed = now
	for _, w := range p.Workers.all {
		if w.state < wire.WorkerExited || p.Tasks.queue != nil {
			p.Workers.touch(w)
		}
	}
	p.Reports.report(now, fx)
}
