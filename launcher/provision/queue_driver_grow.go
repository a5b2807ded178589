package provision

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The timing of grow orders, which instruct a hub how to submit and cancel pilots while the launcher is
// disconnected.
const (
	growTimeout      = 45 * time.Second // timeout for the hub's reply; the hub first finishes a running scheduler command
	growPause        = 2 * time.Second  // minimum time between two [wire.GrowOrder] messages to a hub
	growFirst        = time.Second      // delay before the first [wire.GrowOrder] is sent; some runs are over by then
	growRetry        = 20 * time.Second // delay after an order could not be sent
	growEvery        = time.Minute      // how often the hub may run each scheduler command
	growOfflineAfter = 30 * time.Second // how long the launcher must be silent before the hub submits or cancels pilots
	growTTL          = ca.HubValidity   // how long a hub follows a [wire.GrowOrder]; as long as its permission to admit pilots lasts
	growWait         = time.Minute      // how long [Site.AwaitHubOrder] waits for a site that has no reason to send an order
	growRenew        = 4 * time.Hour    // the hub's job script is renewed after this time, so that it remains valid through the lease
)

// The file names of the job scripts with which a hub submits ordinary and small pilots.
const (
	growName      = "grow"
	growSmallName = "grow-small"
)

// current reports whether the script requests the cores, memory and wall time of the next pilots.
func (d *queueDriver) current(s *growScript) bool {
	if s == nil {
		return false
	}
	_, needed := d.nextPilots(s.small)
	return sameSize(s.spec.Resources, needed)
}

// HubSubmits reports whether the site's hub may submit pilots without the launcher, and whether the site has a hub and a
// queue at all.
func (s *Site) HubSubmits() (submits, hasQueue bool) {
	submitter, ok := s.driver.(hubSubmitter)
	if !ok || !s.traits.Hub {
		return false, false
	}
	return submitter.hubSubmits(), true
}

// A hubSubmitter is a driver whose hub can submit pilots.
type hubSubmitter interface {
	hubSubmits() bool
	orderSettled() <-chan struct{}
	owesOrder() bool
	awaitHubReport(ctx context.Context)
}

// AwaitHubOrder waits until the site's hub can submit pilots that fit the session's current jobs, so that the
// launcher may disconnect. It returns at once if the hub cannot submit pilots, and after a minute if the hub will get
// no order. It keeps waiting for an order that is only late, because the run would otherwise say that the site can
// continue before its pilots are submitted. See TestHubOrderOutlastsSlowScheduler.
func (s *Site) AwaitHubOrder(ctx context.Context) {
	submitter, ok := s.driver.(hubSubmitter)
	if !ok || !s.traits.Hub {
		return
	}

	settled := submitter.orderSettled()
	for {
		select {
		case <-settled:
			return
		case <-ctx.Done():
			return
		case <-timing.After(ctx, growWait):
			if !submitter.owesOrder() {
				return
			}
		}
	}
}

// owesOrder reports whether this launcher has submitted pilots at the site or is about to, so that the hub gets an
// order. A launcher that takes over leaves the previous order in force until it needs pilots.
func (d *queueDriver) owesOrder() (owes bool) {
	d.call(func(l *queueLoop) {
		switch l.phase {
		case preparing:
			owes = d.earlier == nil && !d.request.HubOnly
		case active:
			owes = l.submitting || l.submissions > 0
		}
	})
	return owes
}

// orderSettled returns a channel that is closed when the hub needs no further order.
func (d *queueDriver) orderSettled() (settled <-chan struct{}) {
	d.call(func(l *queueLoop) {
		if l.growth.settled == nil {
			l.growth.settled = make(chan struct{})
		}
		settled = l.growth.settled
	})
	return settled
}

// hubSubmits reports whether the hub may submit pilots. It cannot enforce a limit on core hours, or track jobs with several
// pilots.
func (d *queueDriver) hubSubmits() bool {
	return !d.hubGetsNoOrder.Load() && d.config.MaxCoreHours == 0 && d.config.Shape != gat.Multi
}

// sendOrder sends the hub its instructions for submitting and cancelling pilots, and reports whether the
// hub has accepted them. It first asks which jobs the hub has submitted or cancelled. If there are any, it
// records them and sends nothing, because the instructions are out of date.
func (d *queueDriver) sendOrder(ctx context.Context, hub wire.NodeID, o *wire.GrowOrder, withSmall bool) (bool, error) {
	report, err := d.head.askHub(ctx, hub, &wire.GrowOrder{})
	if err != nil {
		return false, err
	}
	if changed, err := d.takeOver(report); err != nil || changed {
		return false, err
	}

	texts, err := d.growCommands(ctx, hub, false)
	if err != nil {
		return false, err
	}
	o.Submit = texts.Submit
	o.Status = texts.Status
	o.Cancel = texts.Cancel
	if withSmall {
		if texts, err = d.growCommands(ctx, hub, true); err != nil {
			return false, err
		}
		o.Sizes.SubmitSmall = texts.Submit
	}

	o.Seq = max(o.Seq, report.Seq+1)
	report, err = d.head.askHub(ctx, hub, o)
	if err != nil {
		return false, err
	}
	if report.Seq != o.Seq {
		return false, fmt.Errorf("the hub confirmed grow order %d, want %d", report.Seq, o.Seq)
	}
	return true, nil
}

// takeOver adopts the jobs that the hub has submitted, and drops those that it has cancelled.
// It reports whether there were any.
func (d *queueDriver) takeOver(report *wire.Grown) (changed bool, err error) {
	var grown, ended, cancelled, revoked []gat.JobID
	bySize := make(map[bool][]gat.JobID) // grown, by whether the pilots are small
	d.call(func(l *queueLoop) {
		for _, j := range report.Jobs {
			id := gat.JobID(j.ID)
			if j.Small && l.queue.Unseen(id) { // a launcher that has taken over knows only the IDs
				l.queue.Sizes.MarkSmall([]gat.JobID{id})
			}

			isNew := j.Ours && !slices.Contains(l.growth.jobs, id)
			switch {
			case j.Revoked && !slices.Contains(l.growth.revoked, id):
				revoked = append(revoked, id)
				l.growth.revoked = append(l.growth.revoked, id)
				l.queue.Adopt(time.Now(), []gat.JobID{id}, j.Small)
			case j.Revoked: // the revocation is already known
			case j.Cancelled && l.queue.Knows(id) && !l.queue.Dropped(id):
				cancelled = append(cancelled, id)
			case j.State == wire.GrowDone && l.queue.Unseen(id) && d.login.recentlyDisconnected():
				l.queue.Drop([]gat.JobID{id})
			case isNew && !j.Cancelled && j.State != wire.GrowDone:
				grown = append(grown, id)
				bySize[j.Small] = append(bySize[j.Small], id)
			case isNew && !l.queue.Knows(id):
				ended = append(ended, id)
			}
		}
	})
	defer d.call(func(l *queueLoop) { l.queue.Ends.Revoke(revoked) }) // only after the jobs that remain are known

	if len(grown)+len(ended)+len(cancelled) == 0 {
		return len(revoked) > 0, nil
	}

	if err := d.scheduler.recordFound(grown); err != nil {
		return false, err
	}
	submitted := len(grown) + len(ended)
	d.status.change(func(c *record.SiteChanged) { c.Submitted += len(ended) })
	d.status.warnWithCode(record.WarnHubSubmitted, fmt.Sprintf("while this machine was disconnected, the hub submitted %d %s and cancelled %d",
		submitted, format.Plural(submitted, "pilot"), len(cancelled)))

	d.call(func(l *queueLoop) {
		l.growth.jobs = slices.Concat(l.growth.jobs, grown, ended)
		l.queue.Adopt(time.Now(), bySize[true], true)
		l.queue.Adopt(time.Now(), bySize[false], false)
		l.queue.Drop(cancelled)
		l.follow(grown, 1)
		l.noteSessionJobs(bySize[true], true)
		l.noteSessionJobs(bySize[false], false)
	})
	return true, nil
}

// growCommands returns the commands with which the hub submits a pilot. It renders them and uploads
// the job script to the head node, unless the previous script is still valid.
func (d *queueDriver) growCommands(ctx context.Context, hub wire.NodeID, small bool) (*gat.SubmitScripts, error) {
	var old *growScript
	d.call(func(l *queueLoop) { old = l.usableScript(hub, small) })
	if d.current(old) {
		return &old.texts, nil
	}

	size, spec := d.job(batch{1, small})
	s := growScript{spec: spec, small: small, hub: hub, made: time.Now().Round(0)}
	if spec.Resources.Shape == gat.Multi {
		s.spec.Resources.Shape = gat.Single
	}
	s.spec.Resources.Nodes = 0
	dir := d.head.host.Dir()
	name := d.fileName(growName)
	if small {
		name = d.fileName(growSmallName)
	}
	file := path.Join(dir.Path(), name) // the hub checks its directory before each submission
	var err error
	if old != nil && sameAmounts(old.spec.Resources, spec.Resources) {
		s = *old
		r := &s.spec.Resources
		needed := spec.Resources
		r.Walltime = needed.Walltime
		r.MinWalltime = needed.MinWalltime
		r.Warning = needed.Warning
	} else {
		// Find out whether the backend can generate a job script before a join token is created for it.
		probe := s.spec
		probe.Argv = []string{"/bin/true"}
		if _, err := d.login.Grow(ctx, probe, file); err != nil {
			return nil, err
		}
		token := newToken(wire.RolePilot, wire.MaxCounted)
		if err := d.addPilotCommand(ctx, size, &s.spec, token); err != nil {
			return nil, err
		}
		s.token = token.Name
	}

	if s.texts, err = d.login.Grow(ctx, s.spec, file); err != nil {
		return nil, err
	}
	if err := d.head.host.WriteFile(ctx, dir, name, s.texts.Script); err != nil {
		return nil, err
	}
	d.call(func(l *queueLoop) { l.growth.scripts[small] = &s })
	return &s.texts, nil
}

// withdrawScript removes the files that its arguments name.
var withdrawScript = host.InDir(`# Removes the job scripts with which the hub submits pilots.
for name; do rm -f "./$name"; done
`)

// withdrawOrder keeps the hub from replacing the jobs that the cleanup cancels. A hub that hears the launcher submits nothing.
// Any other cannot be told, so it loses its job scripts.
func (d *queueDriver) withdrawOrder(ctx context.Context) {
	hasBeenAlone := d.earlier != nil || !d.login.lastHubLoss().IsZero() || d.head.linkedHub().IsZero()
	if !d.traits.Hub || d.head.host == nil || !hasBeenAlone {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, hubReportWait)
	defer cancel()
	h := d.head.host
	if _, err := h.RunIn(ctx, h.Dir(), withdrawScript, nil, d.fileName(growName), d.fileName(growSmallName)); err != nil {
		d.log.Info("cannot remove the hub's job scripts", "error", err)
	}
}
