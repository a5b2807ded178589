package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on submissions.
const (
	submitTimeout   = 2 * time.Minute
	submitStopGrace = 3 * time.Second // how long a submission may continue after the session has stopped
	maxBatchToken   = 64              // number of recent submissions whose join tokens remain valid
	joinsPerPilot   = 3               // joins that a token allows for each pilot; more than one, because a scheduler may rerun a job
)

// submit submits n pilots. If the answer to an earlier submission was lost, it first searches for that
// submission's jobs, and submits nothing if it finds any.
func (d *queueDriver) submit(ctx context.Context, n int, unconfirmed unconfirmedSubmission) {
	d.awaitRentedHub(ctx)
	// A submission in progress gets time to finish when the session stops, so that its jobs are known.
	sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), submitTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(submitStopGrace, cancel) })
	defer stop()
	ids, err := d.findLost(sctx, unconfirmed)
	each := unconfirmed.each
	if err == nil {
		unconfirmed = unconfirmedSubmission{}
	}
	if err == nil && len(ids) == 0 && ctx.Err() == nil {
		if !d.traits.Shell {
			ids, each, err = d.submitSeparately(ctx, sctx, n)
		} else {
			ids, each, err = d.trySubmit(ctx, sctx, n, newToken(wire.RolePilot, joinsPerPilot*n))
		}
		if errors.Is(err, gat.ErrUnsure) {
			unconfirmed = unconfirmedSubmission{time.Now(), each}
		}
	}
	err = d.explainRefusal(err, n)
	d.call(func(l *queueLoop) {
		l.submitting, l.unconfirmed = false, unconfirmed
		l.submitted(ids, each, err)
	})
}

// submitted handles the result of a submission, which may have succeeded in part.
func (l *queueLoop) submitted(ids []gat.JobID, each int, err error) {
	d := l.d
	now := time.Now()
	l.queue.Submitted(now, ids, each)
	l.follow(ids, each)
	if err == nil || d.owner.work.Err() != nil {
		return
	}
	d.log.Info("the submission failed", "error", err)
	if errors.Is(err, gat.ErrDetached) || errors.Is(err, gat.ErrClosed) {
		l.queue.Postpone(now)
		return
	}
	class := gat.ClassOf(err)
	l.queue.Refused(now, err, class == gat.Invalid || class == gat.Denied || class == gat.NotFound)
}

// trySubmit records a submission of n pilots in the ledger, and then makes it. It returns the jobs and
// the number of pilots in each.
func (d *queueDriver) trySubmit(ctx, sctx context.Context, n int, t wire.Token) (ids []gat.JobID, each int, err error) {
	spec := d.job(n)
	d.noteQueue(spec.Resources)
	each = n / spec.Count
	d.lastWalltime.Store(int64(spec.Resources.Walltime))
	if err := d.addPilotCommand(ctx, &spec, t); err != nil {
		return nil, each, err
	}
	seq, err := d.ledger.Add(record.KindJob, "", record.Details{Name: spec.Name})
	if err != nil {
		return nil, each, err
	}
	answered := d.expectAnswer()
	ids, err = d.login.Submit(sctx, spec)
	answered()
	switch {
	case len(ids) > 0:
		err = errors.Join(err, d.ledger.Confirm(seq, func(w *record.Details) { w.Jobs = jobTexts(ids) }))
	case err != nil && gat.ClassOf(err) != gat.Transient && sctx.Err() == nil:
		err = errors.Join(err, d.ledger.Remove(seq, "rejected by the scheduler"))
	}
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

// addToken stores the join token of a new submission and returns the submission's number.
func (l *queueLoop) addToken(t wire.Token) int {
	l.issued = append(l.issued, t)
	l.issued = l.issued[max(0, len(l.issued)-maxBatchToken):]
	l.submissions++
	return l.submissions
}

// addPilotCommand gives a submission its command and the pilot's startup settings, which include the join
// token t. The settings are written to the shared directory if there is one, and are otherwise submitted
// with the job.
func (d *queueDriver) addPilotCommand(ctx context.Context, spec *gat.JobSpec, t wire.Token) error {
	var number int
	var inside bool // pilots are reached through the scheduler; this can change during a run
	d.call(func(l *queueLoop) { number, inside = l.addToken(t), l.inside })
	if err := d.admit(ctx, t, inside); err != nil {
		return err
	}
	spec.Resources.Inside = inside
	rec := d.cfg.bootRecord(d.sized(), wire.RolePilot)
	rec.Scratch = d.config.Scratch
	if d.gpusChosen {
		rec.GPUModel = ""
	}
	if inside {
		rec.Socket = insideSocket
	} else {
		for _, address := range d.addresses {
			rec.Hubs = append(rec.Hubs, "tcp:"+address)
		}
		rec.Hubs = d.withPublicHubs(rec.Hubs)
	}
	if d.shared == nil {
		binary, err := d.deps.Binaries.Find(ctx, d.platform)
		if err != nil {
			return gat.AtSite(d.Name(), err)
		}
		program := host.Program{Digest: binary.Digest, Wait: d.cfg.agentLeaseAt(d.config)}
		if !inside {
			program.Hubs, program.Name = slices.Concat(d.addresses, d.publicHubs(d.platform)), path.Join(d.cfg.BinaryName, d.platform)
			if len(program.Hubs) == 0 {
				return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Site: d.Name(), Err: fmt.Errorf("no public hub has the pilot binary for %s", d.platform),
					Hint: "add --listen HOST:PORT, or --set SITE.public=HOST:PORT for a site of that platform; a cloud with public_hub needs --max-cost and an instance type of that platform"}
			}
		}
		data, err := d.tokens.encodeBoot(rec, t)
		if err != nil {
			return err
		}
		startFromFiles(spec, d.cfg.Session, program, data)
		return nil
	}
	rec.Keep = true
	if !inside && d.traits.Hub {
		rec.HubsFile = d.hubsFile()
	}
	if d.shared == d.head.Host {
		rec.Scratch = "" // the scratch directory is shared between nodes, so let each pilot choose a local one
	}
	data, err := d.tokens.encodeBoot(rec, t)
	if err != nil {
		return err
	}
	file := path.Join(d.shared.SessionDir(d.cfg.Session), d.fileName(bootName, number))
	if err := d.head.Gat.Put(ctx, file, 0o600, bytes.NewReader(data)); err != nil {
		return gat.AtSite(d.Name(), err)
	}
	startFromShared(spec, d.cfg.Session, d.shared.Binary, file, d.stderrFile())
	return nil
}

// startFromFiles adds to a batch job the pilot's startup settings and a small script that fetches the
// pilot binary.
func startFromFiles(spec *gat.JobSpec, session wire.SessionID, program host.Program, bootRecord []byte) {
	spec.Files = []gat.JobFile{program.File(), {Name: "boot", Mode: 0o600, Data: bootRecord}}
	spec.Argv = []string{"./" + host.StartName, "agent", string(session), "boot"}
}

// startFromShared makes a job start the pilot from files in a shared directory.
func startFromShared(spec *gat.JobSpec, session wire.SessionID, binary, bootFile, stderrFile string) {
	spec.Argv = []string{binary, "agent", string(session), bootFile}
	spec.Stderr = stderrFile
}

// submitSettleTime is how long a scheduler may still be processing a submission whose answer was lost.
const submitSettleTime = 10 * time.Second

// An unconfirmedSubmission describes a submission whose answer was lost. Its jobs may be in the queue.
type unconfirmedSubmission struct {
	since time.Time // zero if there is no such submission
	each  int       // number of pilots in each job of the submission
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
	if err := d.recordFound(ids); err != nil {
		return nil, err
	}
	d.log.Info("found the jobs of an unconfirmed submission", "jobs", len(ids))
	return ids, nil
}

// recordFound adds jobs that are already in the queue to the ledger.
func (d *queueDriver) recordFound(ids []gat.JobID) error {
	if len(ids) == 0 {
		return nil
	}
	return d.ledger.addExisting(record.KindJob, "", record.Details{Name: jobName(d.cfg.Session), Jobs: jobTexts(ids)})
}

func jobTexts(ids []gat.JobID) (texts []string) {
	for _, id := range ids {
		texts = append(texts, string(id))
	}
	return texts
}
