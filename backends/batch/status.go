package batch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Status returns the jobs' states from the scheduler's job listing, which is cached and shared between
// logins. Jobs that are no longer listed are looked up in the scheduler's accounting.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	if err := l.usable(ctx, gat.OpStatus); err != nil {
		return nil, err
	}

	all := make([]gat.JobStatus, len(ids))
	var valid []gat.JobID
	for i, id := range ids {
		all[i] = gat.JobStatus{ID: id, Exit: -1}
		if l.d.ID(id) {
			valid = append(valid, id)
		}
	}
	if len(valid) == 0 {
		return all, nil
	}

	if l.justSubmitted(valid) {
		for i, id := range ids {
			if l.d.ID(id) {
				all[i].State = gat.Queued
				all[i].Assumed = true
			}
		}
		return all, nil
	}

	listing, when, err := l.list(ctx, valid)
	if err != nil {
		return nil, err
	}
	if err := l.lookUp(ctx, listing, when, valid); err != nil {
		return nil, err
	}
	l.explain(ctx, listing, when, valid)

	l.mu.Lock()
	defer l.mu.Unlock()
	for i, id := range ids {
		if l.d.ID(id) {
			all[i] = l.resolveStatus(id, listing, when)
		}
	}
	return all, nil
}

// justSubmitted reports whether all the jobs were submitted so recently that a listing would not yet show them as
// started. Listings are rate limited, so it is better to wait, unless there already is a newer listing.
func (l *login) justSubmitted(ids []gat.JobID) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastStatusAt = now
	return !slices.ContainsFunc(ids, func(id gat.JobID) bool {
		m := l.memo(id)
		age := max(now.Sub(m.submitted), now.Round(0).Sub(m.submitted)) // only the wall clock runs while this machine sleeps
		return m.cancelled || age >= l.startDelay() || l.listedAt.After(m.submitted)
	})
}

// list returns the scheduler's job listing, possibly from the cache, and the time at which it was
// requested from the scheduler.
func (l *login) list(ctx context.Context, ids []gat.JobID) (*Listing, time.Time, error) {
	text := l.d.Status(ids)
	out, when, err := l.polls.Poll(ctx, l.key+" "+text, l.minInterval, func(ctx context.Context) ([]byte, error) {
		out, err := l.query(ctx, gat.OpStatus, text)
		if err != nil {
			return nil, err
		}
		if _, err := l.d.States(out); err != nil {
			return nil, l.d.transient(gat.OpStatus, err)
		}
		return []byte(out), nil
	})
	if err != nil {
		l.listed(time.Now())
		return nil, when, err
	}

	listing, err := l.d.States(string(out))
	if err != nil {
		return nil, when, l.d.transient(gat.OpStatus, err)
	}
	l.listed(when)
	return listing, when, nil
}

// listed records the time of a listing request.
func (l *login) listed(when time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if when.After(l.listedAt) {
		l.listedAt = when
	}
}

// Find returns the unfinished jobs with the given name, from a job listing that was requested no earlier
// than since.
func (l *login) Find(ctx context.Context, name string, since time.Time) ([]gat.JobStatus, error) {
	if err := l.usable(ctx, gat.OpFindJobs); err != nil {
		return nil, err
	}
	if l.d.NoJobNames {
		return nil, unsupported("find jobs by name")
	}
	listing, err := l.listSince(ctx, since)
	if err != nil {
		return nil, err
	}
	return listing.named(l.d.job(gat.JobSpec{Name: name}, 1, nil).Name), nil
}

// listSince returns a listing that was requested no earlier than since. It waits until the rate limit
// allows such a request. A failed request also counts against the rate limit.
func (l *login) listSince(ctx context.Context, since time.Time) (*Listing, error) {
	for {
		next := time.Until(since)
		if next <= 0 {
			listing, when, err := l.list(ctx, nil)
			if !when.Before(since) || when.IsZero() {
				return listing, err
			}
			next = time.Until(when.Add(l.minInterval))
		}
		timer := time.NewTimer(max(next, time.Millisecond))
		select {
		case <-timer.C:
		case <-l.Done():
			timer.Stop()
			return nil, l.usable(ctx, gat.OpFindJobs)
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		}
	}
}

// lookUp queries the accounting for jobs that are missing or incomplete in the listing, at most once per
// job and listing. Jobs for which the query fails remain unknown.
func (l *login) lookUp(ctx context.Context, listing *Listing, when time.Time, ids []gat.JobID) error {
	if l.d.Account == nil {
		return nil
	}

	var missing []gat.JobID
	l.mu.Lock()
	for _, id := range ids {
		m := l.memo(id)
		st, listed := listing.Find(id)
		exitUnknown := st.State == gat.Failed && st.Exit < 0
		complete := listed && !exitUnknown && !l.d.needsLookup(st)
		newerThanListing := !listed && m.submitted.After(when)
		lookedUp := m.accounted.State.Final() || !m.lookedUpAt.Before(when)
		needsNoLookup := complete || newerThanListing || lookedUp

		// Slurm does not list the tasks of an array that were cancelled while they waited. Each would need a query.
		wasWithdrawn := !listed && m.cancelled && !m.hasRun
		if needsNoLookup || wasWithdrawn || slices.Contains(missing, id) {
			continue
		}
		m.lookedUpAt = when
		missing = append(missing, id)
	}
	l.mu.Unlock()

	for len(missing) > 0 {
		part := missing[:min(len(missing), idsAtOnce)]
		missing = missing[len(part):]

		out, err := l.query(ctx, gat.OpStatus, l.d.Account(part))
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			continue
		}
		found, err := l.d.Accounts(out)
		if err != nil {
			continue
		}

		l.mu.Lock()
		for _, id := range part {
			m := l.memo(id)
			if st, ok := found.Find(id); ok {
				m.accounted = st
			} else if !m.submitted.IsZero() && slices.Contains(found.Gone, id) {
				m.accounted = gat.JobStatus{State: gat.Failed, Exit: -1, Reason: "the job has left the queue, and " + l.d.Title + " has no record of how it ended"}
			}
		}
		l.mu.Unlock()
	}

	return nil
}

func (d *Dialect) needsLookup(st gat.JobStatus) bool {
	return d.NeedsLookup != nil && d.NeedsLookup(st)
}

// resolveStatus returns a job's status, combined from the scheduler's listing and the information that the
// login has cached about the job. The caller must hold l.mu.
func (l *login) resolveStatus(id gat.JobID, listing *Listing, when time.Time) gat.JobStatus {
	m := l.memo(id)
	st, listed := listing.Find(id)
	agree := listed && m.accounted.State == st.State

	switch {
	case m.accounted.State.Final() && (!listed || st.State.Final()):
		st = m.accounted
	case agree && l.d.needsLookup(st) && m.accounted.Reason != "":
		st.Reason = m.accounted.Reason
	case m.explanation.explains(st):
		st = m.explanation.status
	case listed: // the listing has the status
	case m.submitted.After(when):
		st = gat.JobStatus{State: gat.Queued, Exit: -1, Assumed: true} // the listing predates the submission
	case m.accounted.State != gat.Unknown && !m.lookedUpAt.Before(when):
		st = m.accounted
	case m.cancelled:
		st = gat.JobStatus{State: gat.Cancelled, Exit: -1} // cancelled while queued, which no scheduler records
	default:
		st = gat.JobStatus{Exit: -1}
	}
	if listed && m.hasRun && st.State < gat.Running {
		st.Eviction = gat.Requeued
	}
	m.hasRun = m.hasRun || st.State == gat.Running

	if m.cancelled && st.State == gat.Failed {
		st.State = gat.Cancelled // the cancellation caused the failure
	}
	if why := exitReasons[st.Exit]; why != "" && st.State == gat.Failed {
		st.Reason = strings.TrimPrefix(st.Reason+"; possible cause: "+why, "; ")
	}
	st.ID = id
	return st
}
