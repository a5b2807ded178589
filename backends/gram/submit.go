package gram

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// schedulerTimeout is how long a submission waits for the scheduler to accept or reject the job.
const schedulerTimeout = 20 * time.Second

// Submit creates one GRAM job for each job of spec. Even with an error it returns the ID of every job that
// may run, so the outcome is never uncertain.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	r, err := l.service.describe(spec.Resources, dialect().Script(spec))
	if size := len(jobMessage(r, "")); size >= maxMessage {
		err = fmt.Errorf("the job is too large for GRAM: %d bytes including its files and input, and the limit is %d", size, maxMessage)
	}
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	ids := make([]gat.JobID, max(1, spec.Count))
	err = each(ctx, len(ids), func(i int) (err error) {
		ids[i], err = l.submit(ctx, r)
		return err
	})
	return slices.DeleteFunc(ids, func(id gat.JobID) bool { return id == "" }), err
}

// each runs call for 0 to n-1, at most maxConnections at a time. After an error it starts no further
// calls.
func each(ctx context.Context, n int, call func(i int) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConnections)
	for i := range n {
		group.Go(func() error {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			return call(i)
		})
	}
	return group.Wait()
}

func (l *login) submit(ctx context.Context, r rsl) (gat.JobID, error) {
	id, expires, err := l.propose(ctx, jobMessage(r, ""))
	if err != nil {
		return "", err
	}

	err = l.withJob(ctx, id, func(j *job) error {
		j.expires = expires
		commit := j.request(queryCommit)
		answer, err := l.send(ctx, commit)
		switch {
		case err != nil && commit.sent:
			return nil // the job may run; a later status query will show that
		case err != nil:
			return err
		case answer.failure != 0:
			return answer.failure.explain("")
		}
		return j.awaitScheduler(ctx)
	})
	if err != nil {
		return "", err
	}
	return id, nil
}

// jobMessage returns the body of a job request. It subscribes to no state changes, whatever callback is,
// because the site cannot connect to this machine.
func jobMessage(r rsl, callback string) string {
	return message("job-state-mask: 0\r\ncallback-url: "+callback+"\r\nrsl: ", r.String())
}

// propose sends the first phase of a two-phase submission or restart; the job runs only after a commit. It
// returns the job's URL and the expiry of the delegated proxy certificate.
func (l *login) propose(ctx context.Context, body string) (contact gat.JobID, expires time.Time, err error) {
	post := &request{kind: submitting, address: l.service.address(), path: "/" + l.service.name, body: body}
	answer, err := l.send(ctx, post)
	switch code := Code(answer.status); {
	case err != nil: // the error is returned below
	case code != 0 && code != codeAwaitsCommit:
		err = code.explain(answer.detail)
	case !contactForm.MatchString(answer.contact):
		err = post.classify(fmt.Errorf("%w: invalid job contact %.100q", errNotGRAM, answer.contact))
	}
	return gat.JobID(answer.contact), post.delegated, err
}

// awaitScheduler returns an error if the scheduler rejects a job that was just committed. If no verdict
// arrives in time, the job counts as submitted.
func (j *job) awaitScheduler(ctx context.Context) error {
	// Poll by repeating the commit, which has no effect. Unlike a status query, a commit never reports a
	// failure without its error code.
	answer := j.pollWhile(ctx, queryCommit, schedulerTimeout, func(r reply) bool { return r.status == stateUnsubmitted })
	if answer.status != stateFailed || answer.jobFailure == 0 {
		return nil
	}
	j.recordState(ctx, answer)
	return answer.jobFailure.explain(answer.detail)
}

// pollWhile sends a query with backoff while pending returns true for the reply, for at most limit. It returns
// the zero reply after an error or when the limit is reached.
func (j *job) pollWhile(ctx context.Context, query string, limit time.Duration, pending func(reply) bool) reply {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	retry := backoff.Policy{First: 10 * time.Millisecond, Max: limit, Factor: 1.5}
	for wait := retry.First; ; wait = retry.Next(wait) {
		if answer, err := j.l.send(ctx, j.request(query)); err != nil || !pending(answer) {
			return answer
		}
		if !backoff.Sleep(ctx, wait) {
			return reply{}
		}
	}
}
