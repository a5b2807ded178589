package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on submissions.
const (
	submitStopGrace = 3 * time.Second // how long a submission may continue after the session has stopped
	maxBatchToken   = 64              // number of recent submissions whose join tokens remain valid at the site's hub
	joinsPerPilot   = 100             // joins that a token allows for each pilot; a scheduler reruns a job after each preemption
)

// A batch is a number of pilots that are submitted together.
type batch struct {
	pilots int
	small  bool // see [queue.Sizes]
}

// submit submits a batch. If the answer to an earlier submission was lost, it first searches for that
// submission's jobs, and submits nothing if it finds any.
func (d *queueDriver) submit(ctx context.Context, b batch, unconfirmed unconfirmedSubmission) {
	d.awaitRentedHub(ctx)

	// A submission in progress gets time to finish when the session stops, so that its jobs are known.
	sctx, cancel := d.login.WithTimeout(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { timing.AfterFunc(ctx, submitStopGrace, cancel) })
	defer stop()

	ids, err := d.findLost(sctx, unconfirmed)
	each := unconfirmed.each
	if len(ids) > 0 {
		b.small = unconfirmed.small
	}
	if err == nil {
		unconfirmed = unconfirmedSubmission{}
	}
	if err == nil && len(ids) == 0 && ctx.Err() == nil {
		if !d.traits.Shell {
			ids, each, err = d.submitSeparately(ctx, sctx, b.pilots)
		} else {
			ids, each, err = d.trySubmit(ctx, sctx, b, newToken(wire.RolePilot, joinsPerPilot*b.pilots))
		}
		if errors.Is(err, gat.ErrUnsure) {
			unconfirmed = unconfirmedSubmission{time.Now(), each, b.small}
		}
	}

	d.call(func(l *queueLoop) {
		l.submitting = false
		l.unconfirmed = unconfirmed
		l.submitted(ids, each, b, err)
	})
}

// trySubmit submits a batch with the join token t. It returns the jobs and the number of pilots in each.
func (d *queueDriver) trySubmit(ctx, sctx context.Context, b batch, t wire.Token) (ids []gat.JobID, each int, err error) {
	size, spec := d.job(b)
	d.noteQueue(spec.Resources)
	each = b.pilots / spec.Count
	if !b.small {
		d.lastWalltime.Store(int64(spec.Resources.Walltime))
	}

	if err := d.addPilotCommand(ctx, size, &spec, t); err != nil {
		return nil, each, err
	}
	if err := d.caches.declare(spec.Resources); err != nil {
		return nil, each, err
	}
	ids, err = d.scheduler.submit(sctx, spec)
	d.call(func(l *queueLoop) { l.tokenJobs[t.Name] = ids })
	return ids, each, err
}

// admit makes a join token valid at the site's hub. For pilots that connect through the scheduler or a
// public hub, it makes the token valid at the launcher.
func (d *queueDriver) admit(ctx context.Context, t wire.Token, inside bool) error {
	if inside {
		return d.tokens.atLauncher(t)
	}
	if err := d.admitViaPublicHubs(t); err != nil || d.traits.NeedsPublicHub {
		return err
	}
	return d.tokens.atHub(ctx, func() (list []wire.Token) {
		d.call(func(l *queueLoop) { list = slices.Clone(l.issued) })
		return list
	})
}

// addPilotCommand makes the join token t valid, and gives a submission the command that starts its pilots.
func (d *queueDriver) addPilotCommand(ctx context.Context, size *sites.PilotRequest, spec *gat.JobSpec, t wire.Token) error {
	var number int
	var inside bool // pilots are reached through the scheduler; this can change during a run
	d.call(func(l *queueLoop) {
		number = l.addToken(t)
		inside = l.route == routeInside
	})
	if err := d.admit(ctx, t, inside); err != nil {
		return err
	}

	rec := d.cfg.bootRecord(size, wire.RolePilot)
	rec.Scratch = d.config.Scratch
	if d.gpusChosen {
		rec.GPUModel = ""
	}
	spec.Resources.Inside = inside
	return d.head.addCommand(ctx, spec, rec, t, number)
}

// submitSettleTime is how long a scheduler may still be processing a submission whose answer was lost.
const submitSettleTime = 10 * time.Second

// An unconfirmedSubmission describes a submission whose answer was lost. Its jobs may be in the queue.
type unconfirmedSubmission struct {
	since time.Time // zero if there is no such submission
	each  int       // number of pilots in each job of the submission
	small bool      // see [batch]
}

// findLost searches for the jobs of a submission whose answer was lost: they have the session's name, and
// the launcher does not know them yet. This may take a minute, because all runs of the user share one
// cached listing of the queue.
func (d *queueDriver) findLost(ctx context.Context, unconfirmed unconfirmedSubmission) (ids []gat.JobID, err error) {
	if unconfirmed.since.IsZero() {
		return nil, nil
	}

	settled := submitSettleTime
	if d.cfg.Poll > 0 {
		settled = min(settled, d.cfg.Poll)
	}
	found, err := d.login.Find(ctx, jobName(d.cfg.Session), unconfirmed.since.Add(settled))
	switch {
	case errors.Is(err, gat.ErrCannot) && d.traits.Shell:
		// Without a shell each job has its own token, so a duplicate cannot join. Here it could.
		return nil, &gat.Error{
			Class: gat.Invalid,
			Site:  d.Name(),
			Err:   errors.New("the answer to a submission was lost, and the dialect cannot search the queue by name"),
			Hint:  fmt.Sprintf("cancel any job named %s by hand, and add the group (?P<name>...) to the dialect's job", jobName(d.cfg.Session)),
		}
	case err != nil && !errors.Is(err, gat.ErrCannot):
		return nil, fmt.Errorf("search the queue for the jobs of an unconfirmed submission: %w", err)
	}

	d.call(func(l *queueLoop) {
		for _, st := range found {
			if !l.queue.Knows(st.ID) {
				ids = append(ids, st.ID)
			}
		}
	})
	if err := d.scheduler.recordFound(ids); err != nil {
		return nil, err
	}
	d.log.Info("found the jobs of an unconfirmed submission", "jobs", len(ids))
	return ids, nil
}

// job returns the size of the pilots in a batch, and their submission without its command.
func (d *queueDriver) job(b batch) (*sites.PilotRequest, gat.JobSpec) {
	size, each := d.nextPilots(b.small)
	return size, pilotJob(d.cfg.Session, each, b.pilots)
}

// noteQueue emits a note the first time that a submission goes to one of the [longerQueues].
func (d *queueDriver) noteQueue(r gat.Resources) {
	if r.Queue == d.choice.resources.Queue {
		return
	}
	if _, noted := d.notedQueues.LoadOrStore(r.Queue, true); noted {
		return
	}

	usual := d.choice.chosen
	d.status.note(fmt.Sprintf("using the queue %s, because the default queue %s allows only %s",
		r.Queue, usual.Name, format.FormatDuration(usual.MaxWalltime)))
}

// explainRefusal adds a hint to the error of a submission.
func (d *queueDriver) explainRefusal(err error, b batch) error {
	if refusal, ok := errors.AsType[*gat.Error](err); ok && refusal.Key == "walltime" {
		_, spec := d.job(b)
		if advice := d.choice.refusalHint(spec.Resources); advice != "" {
			return refusal.WithKeyHint(advice)
		}
	}
	return d.sized().Located(err)
}

// parallelSubmits limits the concurrent submissions to a site without a shell.
const parallelSubmits = 4

// submitSeparately submits n pilots to a site without a shell. There the join token is part of the job's
// description, which the middleware may store anywhere. Each job therefore gets its own token, which
// admits one node for each of its pilots. The [queueLoop] withdraws the token when it stops waiting for them.
func (d *queueDriver) submitSeparately(ctx, sctx context.Context, n int) (ids []gat.JobID, each int, err error) {
	_, spec := d.job(batch{pilots: n})
	jobs := make([][]gat.JobID, spec.Count)
	each = n / len(jobs)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelSubmits)

	for i := range jobs {
		group.Go(func() (err error) {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			t := newToken(wire.RolePilot, each)
			if jobs[i], _, err = d.trySubmit(ctx, sctx, batch{pilots: each}, t); len(jobs[i]) == 0 {
				d.tokens.Withdraw(t.Name)
			} else {
				d.call(func(l *queueLoop) { l.ownTokens[jobs[i][0]] = t.Name })
			}
			return err
		})
	}

	err = group.Wait()
	return slices.Concat(jobs...), each, err
}

// nextPilots returns the size and the resources of the site's next pilots, or of its next small ones.
func (d *queueDriver) nextPilots(small bool) (*sites.PilotRequest, gat.Resources) {
	sizes := d.sizes.Load()
	size := d.sized()
	level := sizes.time
	if small && sizes.small != nil {
		size = sizes.small
		level = max(level, oneTask)
	}

	// Slurm's backfill may grant only the minimum of a range although there is time for more. Each pilot would then run
	// few tasks, and its successor would wait in the queue again. So only sites without small pilots ask for a range.
	return size, d.resources(size, level, sizes.small == nil)
}

// resources returns the request for pilots of the given size. For flexible, see [timeRequest].
func (d *queueDriver) resources(size *sites.PilotRequest, level timeLevel, flexible bool) gat.Resources {
	load := d.deps.Demand.Workload()
	t := timeRequest{rounds: 1, exact: level == ownTime, flexible: flexible}
	if d.runsTasks() && level == severalTasks {
		t.rounds = roundsOf(cmp.Or(load.Left, d.cfg.Needs.Tasks), d.sized())
	}
	return d.choice.forWorkload(size, load, t)
}
