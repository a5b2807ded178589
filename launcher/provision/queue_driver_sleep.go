package provision

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// While the launcher sleeps, batch jobs start and end, the hub submits and cancels others, and the work may
// get done. A launcher that wakes therefore suspends the decisions of each queue, and catches up first.

const (
	wakeRetry     = 2 * time.Second  // delay between attempts to reach the hub
	wakeHubWait   = time.Minute      // how long a launcher that has woken tries to reach the hub
	wakeSettle    = 15 * time.Second // time for the site's nodes to report their pilots and results
	hubReportWait = 5 * time.Second  // how long the end of a job, and then the cleanup, waits for the hub's report
)

// listBackoff paces the attempts to list the jobs after a sleep.
var listBackoff = backoff.Policy{First: 2 * time.Second, Max: time.Minute}

// catchUp learns what has happened during a sleep, and then resumes the queue. It starts over if the launcher
// sleeps again.
func (d *queueDriver) catchUp(ctx context.Context) {
	sleeps := 0
	onlyDownloads := false
	for resumed := false; !resumed; {
		// Without startOver, the backoff from a wake without a network would delay the next one by up to a minute.
		// See TestSecondWakeEndsBackoff.
		awake, startOver := context.WithCancel(ctx)
		d.call(func(l *queueLoop) {
			sleeps = l.sleep.count
			l.sleep.startOver = startOver
		})

		d.listAfterSleep(awake, sleeps)
		d.askHubAfterSleep(awake)
		d.call(func(l *queueLoop) { l.sleep.noteHubAsked(sleeps) })
		backoff.Sleep(awake, wakeSettle)
		startOver()
		if ctx.Err() != nil {
			return
		}

		onlyDownloads = d.onlyDownloads(ctx)
		d.call(func(l *queueLoop) {
			resumed = l.sleep.count == sleeps
			if resumed {
				l.sleep.catchingUp = false
				l.sleep.onlyDownloads = onlyDownloads
				l.estimateSleep()
				l.queue.Resume(time.Now())
				if l.growth.order.Seq == 0 { // no hub cancels jobs
					l.queue.Ends.Watch(time.Now(), true)
				}
			}
		})
	}

	for onlyDownloads && backoff.Sleep(ctx, time.Second) {
		onlyDownloads = d.onlyDownloads(ctx)
		d.call(func(l *queueLoop) {
			if l.sleep.count == sleeps {
				l.sleep.onlyDownloads = onlyDownloads
			} else {
				onlyDownloads = false // a later call of catchUp has taken over
			}
		})
	}
}

// AwaitHubReports waits briefly until the hubs have reported the pilots that they have submitted during a sleep. It
// returns at once unless the launcher has just woken. Without it, a job that was done during the sleep would end before
// the user learns of those pilots.
func (p *Provisioner) AwaitHubReports(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, hubReportWait)
	defer cancel()

	for _, s := range p.Sites() {
		if submitter, ok := s.driver.(hubSubmitter); ok {
			submitter.awaitHubReport(ctx)
		}
	}
}

func (d *queueDriver) awaitHubReport(ctx context.Context) {
	var asked <-chan struct{}
	d.call(func(l *queueLoop) { asked = l.sleep.hubAsked })
	if asked == nil {
		return
	}

	select {
	case <-asked:
	case <-ctx.Done():
	}
}

// listAfterSleep gives the queue a listing that began after the given number of sleeps. It returns without one if
// the launcher sleeps again, and gives up the site if the scheduler does not answer within the lease.
func (d *queueDriver) listAfterSleep(ctx context.Context, sleeps int) {
	began := time.Now()
	wait := listBackoff.First
	for {
		var ids []gat.JobID
		d.call(func(l *queueLoop) { ids = l.queue.Unfinished() })
		if len(ids) == 0 {
			return
		}

		d.deps.Polls.Expire()
		listCtx, cancel := d.login.WithTimeout(ctx)
		listing, err := d.login.Listed(listCtx, ids...)
		cancel()

		done := true
		d.call(func(l *queueLoop) {
			switch {
			case l.sleep.count != sleeps: // the listing predates a newer sleep, which gets its own
			case err == nil:
				l.queue.Listed(time.Now(), listing)
			case time.Since(began) > d.login.maxOutage:
				l.queue.GiveUp(fmt.Errorf("the scheduler has not responded for %v: %w", d.login.maxOutage, err))
			default:
				done = false
			}
		})
		if done || !backoff.Sleep(ctx, wait) {
			return
		}
		wait = listBackoff.Next(wait)
	}
}

// askHubAfterSleep adopts the jobs that the hub has submitted during the sleep, and counts the core hours that it
// has measured. It gives up after wakeHubWait.
func (d *queueDriver) askHubAfterSleep(ctx context.Context) {
	if d.head.host == nil || d.config.NoHub {
		return
	}

	ctx, cancel := timing.WithTimeout(ctx, wakeHubWait)
	defer cancel()
	for {
		for d.head.linkedHub().IsZero() && backoff.Sleep(ctx, hubPoll) {
			// The end of a job waits for the report, and rented instances wait for the end of the job.
		}

		d.login.noteHubLost() // pilots whose departure is reported now have left during the sleep
		report, err := d.countSleep(ctx)
		if err == nil {
			_, err = d.takeOver(report)
		}
		if err == nil {
			return
		}
		if !backoff.Sleep(ctx, wakeRetry) {
			d.log.Info("cannot get the hub's report after a sleep", "error", err)
			return
		}
	}
}

// countSleep asks the hub for its report. It adds the core hours of the queue's uncounted period, if the hub has
// observed all pilots throughout.
func (d *queueDriver) countSleep(ctx context.Context) (*wire.Grown, error) {
	var since time.Time
	var uncounted bool
	var sleeps int
	d.call(func(l *queueLoop) {
		since, uncounted = l.queue.Meter.Uncounted()
		sleeps = l.sleep.count
	})

	var period time.Duration
	if uncounted {
		period = max(0, time.Since(since))
	}
	report, err := d.head.askUsage(ctx, period)
	if err != nil {
		return nil, err
	}

	d.call(func(l *queueLoop) {
		seesAllPilots := l.route != routeInside && len(l.hubs) == 0
		if report.Usage.Complete && seesAllPilots && l.sleep.count == sleeps {
			l.queue.Count(time.Now(), report.Usage)
		}
	})
	return report, nil
}

// countLastHours gets from the hub the core hours that the launcher has not observed, before the cleanup ends the
// hub. A run can end before the launcher has caught up with a sleep.
//
// A launcher that has taken over does not know when its predecessor stopped counting. For such a launcher,
// countLastHours returns all core hours that the hub has measured. Otherwise it returns 0.
func (d *queueDriver) countLastHours(ctx context.Context) (hubHours float64) {
	ctx, cancel := timing.WithTimeout(ctx, hubReportWait)
	defer cancel()

	var uncounted bool
	d.call(func(l *queueLoop) { _, uncounted = l.queue.Meter.Uncounted() })
	wasAway := !d.login.lastHubLoss().IsZero() // the report then also names the pilots that have died meanwhile
	if uncounted || wasAway {
		if _, err := d.countSleep(ctx); err != nil {
			d.log.Info("cannot get the core hours of a sleep from the hub", "error", err)
		}
	}

	if d.earlier == nil {
		return 0
	}
	if report, err := d.head.askUsage(ctx, math.MaxInt64); err == nil {
		d.call(func(l *queueLoop) { hubHours = rounded3(l.queue.CoreTime(report.Usage).Hours()) })
	}
	return hubHours
}

// onlyDownloads reports whether the launcher has jobs, and none of them has work left for a pilot.
func (d *queueDriver) onlyDownloads(ctx context.Context) bool {
	var only bool
	err := d.deps.Node.Call(ctx, func(_ mono.Instant, n *core.Node) { only = n.OnlyCollects() })
	return err == nil && only
}
