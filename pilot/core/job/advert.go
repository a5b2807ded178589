package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// advertGap is the shortest time between two adverts that announce a change in the number of wanted workers.
const advertGap = 250 * time.Millisecond

// advertBackoff paces the repeated adverts of a job that still needs workers.
var advertBackoff = backoff.Policy{First: 2 * time.Second, Max: repeatBackoff.Max}

// An advertiser schedules the adverts of a job.
type advertiser struct {
	seq     uint64
	open    int  // workers wanted in the latest advert
	running bool // the Running field of the latest advert
	sentAt  mono.Instant
	due     mono.Instant
	repeats int // adverts since the number of wanted workers last grew
}

// replan schedules the next advert earlier if the job wants more workers than it last advertised, or no
// longer wants any.
func (p *Primary) replan(now mono.Instant) {
	a := &p.advert
	wanted := p.Wanted(now)
	demandChanged := wanted > a.open || (wanted == 0) != (a.open == 0)
	if demandChanged || a.running != p.takeover.running() {
		a.repeats = 0
		a.due = min(a.due, max(now, a.sentAt.Add(advertGap), p.Gathering.woundedUntil))
	}
}

// Advertise sends a new advert as soon as possible. It is for a job whose last advert has not reached enough free
// slots.
func (p *Primary) Advertise(now mono.Instant, fx *Effects) {
	p.advert.due = min(p.advert.due, max(now, p.Gathering.woundedUntil))
	p.advertiseIfDue(now, fx)
}

// advertiseIfDue repeats the job's advert. That happens often while workers are wanted, because a message may be
// lost. Otherwise it happens just often enough that nodes do not forget the job.
func (p *Primary) advertiseIfDue(now mono.Instant, fx *Effects) {
	a := &p.advert
	if now < a.due || p.state.end != nil {
		return
	}

	wanted := p.Wanted(now)
	every := p.spec.Lease / 3
	if p.spec.Beat > 0 {
		every = p.spec.Beat
	}

	if wanted > 0 {
		every = min(every, advertBackoff.Delay(a.repeats))
		a.repeats++
	}

	a.seq++
	a.running = p.takeover.running()
	a.open = wanted
	a.sentAt = now
	a.due = now.Add(every)
	if wanted == 0 && now < p.Gathering.pausedUntil {
		a.due = min(a.due, p.Gathering.pausedUntil)
	}

	needs := p.spec.Needs
	if p.policy.needsOwnSite() {
		needs.Guests = false
	}

	fx.Adverts = append(fx.Adverts, &wire.Advert{
		Job:     p.spec.ID,
		Epoch:   p.spec.Epoch,
		Seq:     a.seq,
		Primary: p.view.Self,
		Order:   p.view.Order,
		Open:    uint32(wanted),
		Needs:   needs,
		Lease:   p.spec.Lease,
		Beat:    p.spec.Beat,
		Running: a.running,
	})
}
