package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// startSubmission submits a batch in the background. [queueLoop.submitted] gets the result.
func (l *queueLoop) startSubmission(b batch) {
	d := l.d
	unconfirmed := l.unconfirmed
	l.submitting = true
	d.owner.spawn(func(ctx context.Context) { d.submit(ctx, b, unconfirmed) })
}

// submitted handles the result of a submission, which may have succeeded in part.
func (l *queueLoop) submitted(ids []gat.JobID, each int, b batch, err error) {
	d := l.d
	now := time.Now()
	l.queue.Submitted(now, ids, each)
	if b.small {
		l.queue.Sizes.MarkSmall(ids)
	}
	l.accepted = l.accepted || len(ids) > 0
	l.follow(ids, each)
	l.noteSessionJobs(ids, b.small)
	if err == nil || d.owner.work.Err() != nil {
		return
	}

	d.log.Info("the submission failed", "error", err)
	switch {
	case errors.Is(err, gat.ErrDetached) || errors.Is(err, gat.ErrClosed):
		l.queue.Postpone(now)
	case b.small:
		_, isByScheduler := refusalOf(err)
		l.queue.Sizes.RefuseSmall(now, err, isByScheduler && classOfRefusal(err, b) != gat.Transient)
	default:
		l.handleRefusal(now, b, err)
	}
}

// follow counts the pilots of new jobs, and starts to watch the jobs.
func (l *queueLoop) follow(ids []gat.JobID, each int) {
	if len(ids) == 0 {
		return
	}
	d := l.d
	d.login.mayHaveWork.Store(true)
	d.status.change(func(c *record.SiteChanged) { c.Submitted += each * len(ids) })
	d.wg.Go(func() {
		needsAnswer := func() (needs bool) {
			d.call(func(l *queueLoop) { needs = l.needsAnswer(ids) })
			return needs
		}
		d.scheduler.watch(d.owner.life, ids, needsAnswer, func(st gat.JobStatus) {
			if err := d.nodeFiles.update(st); err != nil {
				d.log.Warn("cannot record the cleanup of a node", "error", err)
			}
			d.call(func(l *queueLoop) { l.queue.UpdateStatus(time.Now(), st) })
		})
	})
}

// needsAnswer reports whether the jobs of a new submission are worth an extra poll. They are if the answer may change what
// the launcher asks for. That is the case for the first jobs of a size, and while pilots of another size may be added.
func (l *queueLoop) needsAnswer(ids []gat.JobID) bool {
	if !l.d.traits.Shell || !slices.ContainsFunc(ids, l.queue.Unseen) {
		return false
	}

	sizes := l.d.sizes.Load()
	isNewSize := l.polledSizes != sizes
	l.polledSizes = sizes
	mayAddOther := l.queue.Sizes.Terms().Small && !l.queue.Sizes.OrdinaryWait()
	return isNewSize || mayAddOther
}

// addToken stores the join token of a new submission and returns the submission's number. If there are too many,
// it drops the oldest that no waiting job needs. Many small submissions would otherwise invalidate that of the large pilots.
// If all tokens are needed, it drops the oldest one nevertheless.
func (l *queueLoop) addToken(t wire.Token) int {
	isSpent := func(old wire.Token) bool {
		return !slices.ContainsFunc(l.tokenJobs[old.Name], l.queue.Unseen) && !l.growth.usesToken(old.Name)
	}
	for len(l.issued) >= maxBatchToken {
		i := max(0, slices.IndexFunc(l.issued, isSpent))
		delete(l.tokenJobs, l.issued[i].Name)
		l.issued = slices.Delete(slices.Clone(l.issued), i, i+1)
	}

	l.issued = append(l.issued, t)
	l.submissions++
	return l.submissions
}

// withdraw invalidates the join tokens of the given jobs, so that no new pilot can use them.
func (l *queueLoop) withdraw(ids []gat.JobID) {
	for _, id := range ids {
		if name, ok := l.ownTokens[id]; ok {
			l.d.tokens.Withdraw(name)
			delete(l.ownTokens, id)
		}
	}
}

// revokeToken invalidates the join token of a pilot's job, if the job has one of its own. Only a limited number of tokens
// can be valid, so this makes room for the successor's.
func (l *queueLoop) revokeToken(p wire.Peer) { l.d.tokens.Revoke(l.ownTokens[gat.JobID(p.Job)]) }
