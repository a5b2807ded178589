package gram

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// The queries that a job manager accepts.
const (
	queryStatus    = "status"
	queryCancel    = "cancel"
	queryRenew     = "renew"
	queryCommit    = "signal 5 "
	queryCommitEnd = "signal 10 "
)

// The states of a job in GRAM.
const (
	statePending = 1 << iota
	stateActive
	stateFailed
	stateDone
	stateSuspended
	stateUnsubmitted
	stateStageIn
	stateStageOut
)

const (
	maxJobs          = 4 * gat.MaxCount // maximum number of jobs that a login caches
	endCommitTimeout = 10 * time.Second // timeout for confirming to the job manager that a job's end was seen
	stopBefore       = 10 * time.Minute // a job manager stops this long before its proxy expires
)

// contactForm matches a job contact, the URL at which a job manager serves one job, and captures its
// address and path.
var contactForm = lazyregexp.New(`^https://((?:[\w.-]{1,190}|\[[0-9a-fA-F:.]{2,45}\]):\d{1,5})(/\d{1,20}/\d{1,20}/)$`)

// A job is a login's state for one GRAM job. The job's ID is its first contact, the URL at which a job
// manager serves it.
type job struct {
	l    *login
	lock chan struct{} // guards the fields below

	contact gat.JobID // current URL of the job; a restarted job manager has another port
	expires time.Time // expiry of the job's proxy; zero if another login submitted the job
	status  gat.JobStatus
	ended   bool // the job has ended, or the site does not know it
}

// withJob calls f with the job locked. It does nothing if id is not a GRAM job contact.
func (l *login) withJob(ctx context.Context, id gat.JobID, f func(*job) error) error {
	if !contactForm.MatchString(string(id)) {
		return nil
	}
	l.mu.Lock()
	j := l.jobs[id]
	if j == nil {
		if len(l.jobs) >= maxJobs { // evicted jobs can be queried again
			maps.DeleteFunc(l.jobs, func(_ gat.JobID, j *job) bool { return len(j.lock) == 0 })
		}
		j = &job{l: l, lock: make(chan struct{}, 1), contact: id, status: gat.JobStatus{ID: id, Exit: -1}}
		l.jobs[id] = j
	}
	l.mu.Unlock()
	if err := acquire(ctx, j.lock); err != nil {
		return err
	}
	defer func() { <-j.lock }()
	return f(j)
}

func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	all := make([]gat.JobStatus, len(ids))
	err := each(ctx, len(ids), func(i int) error {
		all[i] = gat.JobStatus{ID: ids[i], Exit: -1}
		return l.withJob(ctx, ids[i], func(j *job) error {
			err := j.update(ctx, queryStatus)
			all[i] = j.status
			if err == nil && !j.ended {
				j.renew(ctx)
			}
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// Cancel cancels the jobs. It tries every job, even after an error.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	errs := make([]error, len(ids))
	err := each(ctx, len(ids), func(i int) error {
		errs[i] = l.withJob(ctx, ids[i], func(j *job) error { return j.cancel(ctx) })
		return nil
	})
	return cmp.Or(append(errs, err)...)
}

func (j *job) cancel(ctx context.Context) error {
	refusal := j.update(ctx, queryCancel)
	if !errors.Is(refusal, codeWrongState) && !errors.Is(refusal, codeNotCancelled) {
		return refusal
	}
	// The job may have ended by itself.
	if err := j.update(ctx, queryStatus); err != nil || j.ended {
		return err
	}
	if errors.Is(refusal, codeWrongState) && j.restart(ctx) == nil { // the job's manager had stopped
		return j.update(ctx, queryCancel)
	}
	return refusal
}

func (j *job) request(query string) *request {
	m := contactForm.FindStringSubmatch(string(j.contact))
	return &request{kind: querying, address: m[1], path: m[2], body: message("", query)}
}

// update sends a query and records the job's state. It restarts the job manager if that is unreachable.
func (j *job) update(ctx context.Context, query string) error {
	if j.ended {
		return nil
	}

	r := j.request(query)
	answer, err := j.l.send(ctx, r)
	if err != nil && !r.sent && ctx.Err() == nil {
		if err = j.restart(ctx); err == nil {
			answer, err = j.l.send(ctx, j.request(query))
		}
	}

	switch {
	case errors.Is(err, codeNoStateFile), answer.failure == codeNoJob:
		j.status.State = gat.Unknown
		j.status.Reason = ""
		j.ended = true
	case err != nil:
		return err
	case answer.failure != 0:
		return answer.failure.explain(answer.detail)
	default:
		j.recordState(ctx, answer)
	}
	return nil
}

// recordState records the job's state from answer. If the job has ended, it confirms that to the job
// manager, so that the site can remove the job.
func (j *job) recordState(ctx context.Context, answer reply) {
	st := gat.JobStatus{ID: j.status.ID, Exit: -1}

	switch answer.status {
	case stateUnsubmitted, stateStageIn, statePending:
		st.State = gat.Queued
	case stateActive, stateStageOut:
		st.State = gat.Running
	case stateSuspended:
		st.State = gat.Held
		st.Reason = "suspended"
	case stateDone:
		st.State = gat.Done
		st.Exit = answer.exit
		if st.Exit > 0 {
			st.State = gat.Failed
		}
	case stateFailed:
		st.State = gat.Failed
		if answer.jobFailure == codeCancelled {
			st.State = gat.Cancelled
		} else if answer.jobFailure != 0 {
			st.Reason = answer.jobFailure.Error()
		}
	default:
		st.State = gat.Held
		st.Reason = fmt.Sprintf("unknown GRAM state %d", answer.status)
	}

	j.ended = st.State.Final()
	j.status = st
	if j.ended {
		// Confirm the job's end to the job manager. If that fails, the site removes the job after
		// commitTimeout.
		j.pollWhile(ctx, queryCommitEnd, endCommitTimeout, func(r reply) bool { return r.failure == codeWrongState })
	}
}

// restart makes a new job manager take over the job from its saved state. The job is not run again.
func (j *job) restart(ctx context.Context) error {
	// A job manager crashes on a restart without a callback, but never removes an ended job that has one.
	// So a dummy callback is registered and then unregistered.
	const callback = "https://localhost:1/"
	var r rsl
	r.add("restart", string(j.contact))
	contact, _, err := j.l.propose(ctx, jobMessage(r, callback))
	if err != nil {
		return err
	}
	j.contact = contact
	if _, err := j.l.send(ctx, j.request("unregister "+callback)); err != nil {
		return err
	}
	_, err = j.l.send(ctx, j.request(queryCommit))
	return err
}

// renew gives the job a new proxy when less than half of a proxy's lifetime is left. If that fails, the
// next poll retries. The job itself continues to run without a proxy.
func (j *job) renew(ctx context.Context) {
	now := j.l.backend.now()
	left := j.expires.Sub(now)
	if j.expires.IsZero() || left > gsi.Lifetime/2 {
		return
	}
	proxy, err := j.l.user.Proxy(now)
	if err != nil || !proxy.Expires().After(j.expires) {
		return
	}
	if left < stopBefore && j.restart(ctx) != nil {
		return
	}
	r := j.request(queryRenew)
	r.kind = renewing
	r.proxy = proxy
	if answer, err := j.l.send(ctx, r); err == nil && answer.failure == 0 {
		j.expires = r.delegated
	}
}
