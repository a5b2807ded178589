package provision

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A queueDriver gets pilots from a scheduler. The state that changes during a session belongs to its
// [queueLoop]. The driver's own methods run on other goroutines and may block. They carry out the loop's decisions
// with these parts, which know nothing of the loop: [scheduler], [headNode], [insideLink] and [queueChoice].
//
// The driver's methods are in these files:
//   - queue_driver.go starts the site, and passes calls to the loop.
//   - queue_driver_submit.go submits pilots, and finds the jobs of a submission whose answer was lost.
//   - queue_driver_pilots.go receives the news of pilots that join and leave.
//   - queue_driver_unjoined.go examines jobs whose pilots have not joined.
//   - queue_driver_grow.go sends the hub its grow order, and adopts the jobs that the hub has submitted.
//   - queue_driver_sleep.go catches up after the launcher has slept.
//   - queue_driver_collect.go finds the results of a site without a hub.
//   - queue_driver_drain.go ends the site's jobs in the cleanup.
//
// The parts are in queue_scheduler.go, queue_head*.go, queue_inside.go and queue_choice*.go.
type queueDriver struct {
	*Site
	scheduler    *scheduler
	caches       *nodeCaches
	noteSlowJoin func()

	calls chan loopCall
	wake  chan struct{} // makes the loop check for work; has a buffer of one

	collects chan struct{} // see [queueDriver.requestCollect]; has a buffer of one

	// deploy replaces the following fields before the first submission. They do not change afterwards.
	head       *headNode
	link       *insideLink
	choice     *queueChoice // replaced on the loop's goroutine, because pilots may join earlier
	gpusChosen bool         // the scheduler grants GPUs of the requested model, so pilots need not check

	tryingInside atomic.Bool // a call of [queueDriver.tryInside] is in progress
	notedQueues  sync.Map    // names of the queues whose automatic choice has been reported to the user

	goneWarnings, lossWarnings, cancelledWarnings burst

	// The following fields copy state for callers that must not wait for the [queueLoop].
	sizes          atomic.Pointer[pilotSizes]
	outlook        atomic.Int32 // an [Outlook]
	growing        atomic.Bool  // more pilots may still join
	lastWalltime   atomic.Int64 // the wall time of the latest submission
	hubGetsNoOrder atomic.Bool  // only the launcher can submit pilots or connect to them
	nodeCores      atomic.Int64 // the cores of the largest node; 0 means unknown
}

// newQueueDriver returns a driver and starts its loop, which ends with the provisioner's context.
func newQueueDriver(s *Site) *queueDriver {
	d := &queueDriver{
		Site:         s,
		scheduler:    newScheduler(s),
		caches:       &nodeCaches{site: s.config, ledger: s.ledger},
		noteSlowJoin: slowJoinNote(s),
		calls:        make(chan loopCall),
		wake:         make(chan struct{}, 1),
		collects:     make(chan struct{}, 1),
		head:         noHead(s),
		choice:       new(queueChoice),
	}
	d.sizes.Store(new(pilotSizes))
	d.status.setMaxCoreHours(d.config.MaxCoreHours)
	d.wg.Go(newQueueLoop(d).run)
	return d
}

// deploy logs in, prepares the head node if there is one, and lets the loop submit pilots
// until ctx ends.
func (d *queueDriver) deploy(ctx context.Context) error {
	if err := checkPublicHub(d.cfg.Listen, d.owner.Requests(), d.config); err != nil {
		return gat.AtSite(d.Name(), err)
	}

	if d.traits.OnlySubmits || d.traits.NeedsPublicHub {
		d.status.warn(noHubWarning)
	}

	d.status.set(record.SiteConnecting)
	if err := d.login.begin(ctx); err != nil {
		return err
	}

	info := d.describeInBackground(ctx) // query the scheduler while the head node is being prepared
	var err error
	if d.traits.OnlySubmits {
		d.head, err = inspectHead(ctx, d.Site)
	} else {
		d.head, err = deployHead(ctx, d.Site, info, d.sharedReplaced)
	}
	if err != nil {
		return err
	}
	if d.config.Kind.ReadableSpool && d.head.shared() == nil { // the user has set shared = "none" or hub = "public"
		d.status.warn(readableSpoolWarning(d.Name()))
	}

	d.link = &insideLink{site: d.Site, head: d.head, closed: d.requestCollect}
	if d.earlier != nil {
		if err := d.head.collect(ctx); err != nil {
			return err
		}
		d.owner.spawn(d.awaitEarlierPilots)
	}
	d.owner.spawn(func(context.Context) { d.watchShared(ctx) })
	if d.request.HubOnly {
		return nil // the loop never becomes active
	}

	if err := d.chooseQueues(ctx, info()); err != nil {
		return err
	}
	d.UpdateLimit()

	if d.earlier != nil && !d.adoptJobs(ctx) {
		return ctx.Err()
	}

	d.call(func(l *queueLoop) { l.phase = active })

	// Stop the queue's loop when ctx ends. Provisioner.Stop waits for this goroutine, so no submission
	// begins during the cleanup.
	d.owner.spawn(func(context.Context) {
		<-ctx.Done()
		d.call(func(l *queueLoop) { l.phase = stopped })
	})
	return ctx.Err()
}

// sharedReplaced records that the files which the waiting jobs and the hub's job script need are gone.
func (d *queueDriver) sharedReplaced() {
	d.call(func(l *queueLoop) {
		l.queue.Excuse()
		clear(l.growth.scripts)
	})
}

// chooseQueues decides what the pilots request from the scheduler, and sizes the first ones.
func (d *queueDriver) chooseQueues(ctx context.Context, info gat.QueueInfo) error {
	resources, gpusChosen, err := d.scheduler.resources(ctx, &d.request, info)
	if err != nil {
		return err
	}
	d.gpusChosen = gpusChosen
	d.nodeCores.Store(int64(largestNode(info.Queues...).cores))

	choice := newQueueChoice(&d.request, info, resources, d.cfg.Needs, d.waitsForWork())
	d.call(func(l *queueLoop) {
		d.choice = choice
		l.chooseSize(d.cfg.Needs)
	})
	d.queues.Store(choice.limits(d.sized()))
	return nil
}

// describeInBackground calls [scheduler.describe] on another goroutine. The returned function waits for the result.
func (d *queueDriver) describeInBackground(ctx context.Context) func() gat.QueueInfo {
	var info gat.QueueInfo
	done := make(chan struct{})
	d.wg.Go(func() {
		defer close(done)
		info = d.scheduler.describe(ctx)
	})
	return func() gat.QueueInfo {
		<-done
		return info
	}
}

// An Outlook says whether a site's scheduler can be expected to run its pilots.
type Outlook = queue.Outlook

// The outlooks of a site that is not ready to continue alone.
const (
	Unlisted = queue.Unlisted
	Blocked  = queue.Blocked
)

// Outlook returns what the site's scheduler has said about its pilots. It does not block.
func (s *Site) Outlook() Outlook {
	if d, ok := s.driver.(*queueDriver); ok {
		return Outlook(d.outlook.Load())
	}
	return queue.Clear
}

func (d *queueDriver) mayGrow() bool { return d.growing.Load() }

// capacity assumes that every pilot gets the largest node that the scheduler describes.
func (d *queueDriver) capacity(fit func(cores int) int) (workers int, known bool) {
	cores := int(d.nodeCores.Load())
	if cores == 0 {
		return 0, false
	}
	return d.allowed().Count() * fit(cores), true
}

func (d *queueDriver) stop(err error) {
	d.call(func(l *queueLoop) { l.queue.GiveUp(err) })
}

// adoptJobs takes over the jobs that a previous launcher has left in the queue. It reports whether
// pilots are still wanted.
func (d *queueDriver) adoptJobs(ctx context.Context) bool {
	if !d.earlier.Wanted(ctx) {
		return false
	}

	if reachedInside(d.config) && d.traits.Shell { // without a shell, a saved token may have been withdrawn
		d.admitEarlierPilots()
	}

	ids, err := d.findLost(ctx, unconfirmedSubmission{since: time.Now().Add(-submitSettleTime)})
	if err != nil { // continue: the pilots of those jobs are still counted when they join
		d.log.Info("cannot find the jobs of the previous launcher", "error", err)
	}
	if !d.traits.Hub { // the ledger lacks the jobs that a hub has submitted
		d.hasEarlierPilots.Store(err == nil && includesAll(ids, d.ledger.openJobs()))
	}

	each := 1
	if d.config.Shape == gat.Multi {
		each = d.sized().Count()
	}

	d.call(func(l *queueLoop) {
		l.issued = d.earlier.PilotTokens
		l.growth.jobs = ids
		// Number submissions above the previous launcher's, so that their startup files get new names.
		l.submissions = int(d.deps.Keys.Epoch) << 16
		l.submitted(ids, each, batch{}, nil)
		l.queue.Inherit(ids)
		if d.config.MaxCoreHours > 0 {
			l.queue.GiveUp(errors.New("no more pilots are submitted, because it is unknown how much of max_core_hours the previous launcher used"))
		}
	})

	if err == nil { // a cancellation limits the site to the jobs that remain, so those must be known
		d.askHubAfterTakeover(ctx)
	}
	return true
}

// admitEarlierPilots accepts the join tokens of a previous launcher, at a site that has no hub to remember them. The
// pilots that had not joined would otherwise idle until their wall time ends. See TestAttachAdmitsWaitingPilots.
func (d *queueDriver) admitEarlierPilots() {
	for _, t := range d.earlier.PilotTokens {
		if err := d.tokens.atLauncher(t); err != nil {
			d.log.Warn("cannot accept a token of the previous launcher", "error", err)
		}
	}
}

// includesAll reports whether ids has all jobs of the ledger's entries.
func includesAll(ids []gat.JobID, entries []record.Resource) bool {
	for _, m := range entries {
		for _, id := range m.Details.Jobs {
			if !slices.Contains(ids, gat.JobID(id)) {
				return false
			}
		}
	}
	return true
}

// askHubAfterTakeover learns which jobs a person has cancelled since the previous launcher ended. Without it, the first
// submission would replace them. See TestAttachLearnsOfCancellation.
func (d *queueDriver) askHubAfterTakeover(ctx context.Context) {
	report, err := d.head.askUsage(ctx, 0)
	if err == nil {
		_, err = d.takeOver(report)
	}
	if err != nil {
		d.log.Info("cannot get the hub's report after a takeover", "error", err)
	}
}

// A loopCall is a function that another goroutine wants the loop to run.
type loopCall struct {
	f    func(*queueLoop)
	done chan struct{}
}

// call runs f on the goroutine of the [queueLoop], and returns when the loop has acted on the change, so
// that mayGrow is up to date. It does nothing once the loop has ended. The caller holds no lock.
func (d *queueDriver) call(f func(*queueLoop)) {
	c := loopCall{f, make(chan struct{})}
	select {
	case d.calls <- c:
		<-c.done
	case <-d.owner.life.Done():
		// The loop has ended.
	}
}

// nudge makes the loop take a step soon. It does not block, so the loop itself may call it.
func (d *queueDriver) nudge() {
	select {
	case d.wake <- struct{}{}:
	default:
		// A step has been requested already.
	}
}

// rerunAdvice says how to start the site's work again.
func (d *queueDriver) rerunAdvice() string {
	if d.runsTasks() {
		return "continue with zorilla rerun " + string(d.cfg.Session)
	}
	return "run the command again"
}
