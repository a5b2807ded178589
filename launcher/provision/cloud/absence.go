package cloud

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// This file tells the user what an absence of the launcher means for a site's instances.

// Renting describes the instances that a site is about to order or to start, which only a launcher can do.
type Renting struct {
	Pending bool
	Until   time.Time // an estimate of when they will have started, on this machine's clock; zero if there is none
}

// update copies the state from a planner. The parameter now is the time on the planner's clock.
// It ignores a small change of the estimate, which would make the run repeat its statement.
func (r *Renting) update(planner *budget.Planner, now time.Time) {
	until, pending := planner.RentingUntil()
	local := time.Now().Add(until.Sub(now)).Round(0)

	r.Pending = pending
	switch {
	case !pending || until.Before(now):
		r.Until = time.Time{}
	case local.Sub(r.Until).Abs() >= time.Minute:
		r.Until = local
	}
}

// Renting returns the state of renting. It counts as pending until [Renter.Start] has returned. It does not block.
func (renter *Renter) Renting() (r Renting) {
	renter.locked(func(time.Time) {
		r = renter.renting
		r.Pending = r.Pending || !renter.started
	})
	return r
}

// HeadHadHub reports whether the site has a head on which a hub was started. That hub may have died since.
func (renter *Renter) HeadHadHub() (had bool) {
	renter.locked(func(time.Time) { had = renter.hub.instance != "" && renter.hub.instance == renter.plan.Head() })
	return had
}

// Deadline returns when the lifetime of the hub's instance ends, on this machine's clock. It is zero until the
// site has had a hub. It remains after that instance has ended, because the hub is then still considered alive for a
// moment, and must not appear to have no deadline.
func (renter *Renter) Deadline() (t time.Time) {
	renter.locked(func(time.Time) { t = renter.deadline })
	return t
}

// announceDeadline records that the instance is about to run the hub, and notifies the user of its deadline. The note
// also has the price and the command to end the instance, because a launcher that is killed cannot print them.
func (i *instance) announceDeadline() {
	s := i.s
	end := time.Now().Add(s.remainingLifetime(i.order)).Round(0)
	s.locked(func(time.Time) { s.deadline = end })

	text := fmt.Sprintf("if this machine goes offline, be back before %s: instance %s runs until then for up to %v an hour, and the results and checkpoints that it holds are then lost",
		format.Deadline(end), i.ID, i.order.Hourly())
	text = hint.Add(text, s.lifetimeHint())
	s.note("%s", hint.Add(text, "if this command is killed, "+s.endingHint()))
}

func (renter *Renter) lifetimeHint() string {
	if renter.config.Cloud.Lifetime == 0 {
		return "for a longer absence, start runs with a higher --max-cost, which extends this lifetime up to the --lease"
	}
	return fmt.Sprintf("for a longer absence, start runs with %s, and a --max-cost that pays for it", sites.SetFlag(renter.config.Name, "lifetime", "DURATION"))
}

func (renter *Renter) endingHint() string {
	return fmt.Sprintf("zorilla gc %s terminates the instances", renter.Run.Name)
}

// warnOfLoss reports the end of the hub's instance, and its reason.
func (renter *Renter) warnOfLoss(loss budget.Loss) {
	const consequence = "any results and checkpoints that it held are lost"
	text := fmt.Sprintf("instance %s, which ran the hub, has ended early%s; %s", loss.ID, format.Because(loss.Ended.Text), consequence)
	if loss.Expired {
		text = fmt.Sprintf("instance %s, which ran the hub, has reached the end of its lifetime; %s", loss.ID, consequence)
		text = hint.Add(text, renter.lifetimeHint())
	}
	renter.Events.Emit(record.Warned{Site: renter.config.Name, Code: record.WarnInstanceLost, Text: text})
}

// warnOfExposure reports the instances that continue after this launcher, unless [Renter.Finish] has dealt with them.
// It reads the saved orders, because a take-over that has failed has no planner.
func (renter *Renter) warnOfExposure() {
	var reported bool
	renter.locked(func(time.Time) { reported = renter.costIsFinal })
	saved, err := renter.load()
	if reported || err != nil {
		return
	}

	e := saved.Plan.Exposure(time.Now())
	if e.Instances > 0 {
		text := fmt.Sprintf("the run leaves up to %d %s running, for %v an hour and until %s at the latest; it costs at most %v at this site",
			e.Instances, format.Plural(e.Instances, "instance"), e.Hourly, format.Deadline(e.Until.Local()), e.Total)
		renter.warn(hint.Add(text, renter.endingHint()))
	}
}
