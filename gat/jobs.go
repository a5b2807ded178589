package gat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Submit starts spec.Count jobs, over several URLs if necessary, and returns their identifiers in order.
// If only some jobs could be started, it returns their identifiers together with an error. It refuses
// resources that the backend does not accept; see [Support].
//
// If the connection broke or the reply was lost, jobs may or may not have started. Submit then does not
// retry, and returns an error that matches [ErrUnsure].
func (s *Site) Submit(ctx context.Context, spec JobSpec) ([]JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, &Error{Class: Invalid, Op: OpSubmit, Site: s.cfg.Name, Err: err}
	}

	count := max(spec.Count, 1)
	var got []JobID
	err := s.each(ctx, OpSubmit, s.routes, func(ctx context.Context, r *route, l Login) error {
		if err := SupportOf(r.backend).Check(spec.Resources); err != nil {
			return err
		}

		rest := spec
		rest.Count = count - len(got)

		o := s.observe(r, OpSubmit, spec.text())
		ids, err := l.Submit(ctx, rest)
		o.addBytes(spec.size(), 0)
		o.about(ids).finish(err)
		got = append(got, ids...)
		s.submitted(r, ids)

		switch {
		case err == nil: // the check below decides whether more jobs are needed
		case errors.Is(err, ErrUnsure):
			return &finalError{err}
		case ended(l):
			return &finalError{&Error{Class: Transient, Err: fmt.Errorf("%w: the connection broke: %w", ErrUnsure, err)}}
		case ctx.Err() != nil:
			return &finalError{fmt.Errorf("%w: %w", ErrUnsure, err)}
		}
		if len(got) >= count {
			return nil
		}
		return err
	})
	return got, err
}

// Status queries the site and returns the status of the given jobs, in the same order. A final state never
// changes (see [Site.Watch]).
func (s *Site) Status(ctx context.Context, ids ...JobID) ([]JobStatus, error) {
	return s.status(ctx, ids, true)
}

// Listed is like [Site.Status], but reports a job that the site does not list as [Unknown], and not with its
// last known status.
func (s *Site) Listed(ctx context.Context, ids ...JobID) ([]JobStatus, error) {
	return s.status(ctx, ids, false)
}

func (s *Site) status(ctx context.Context, ids []JobID, useLastKnown bool) ([]JobStatus, error) {
	if err := s.check(OpStatus, ids); err != nil {
		return nil, err
	}
	answers, err := s.queryStatus(ctx, ids)
	if err != nil {
		return nil, err
	}

	// Ignore Unknown answers here, because only the periodic poll counts them towards declaring a job lost
	// (SiteConfig.Grace).
	maps.DeleteFunc(answers, func(_ JobID, st JobStatus) bool { return st.State == Unknown })

	all := make([]JobStatus, len(ids))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergeLocked(answers)
	for i, id := range ids {
		all[i] = s.poll.record(id).status
		if _, listed := answers[id]; !listed && !useLastKnown {
			all[i] = JobStatus{ID: id, Exit: -1}
		}
	}
	return all, nil
}

// Cancel ends the given jobs and all their processes. Cancelling a finished or unknown job is not an
// error.
func (s *Site) Cancel(ctx context.Context, ids ...JobID) error {
	if err := s.check(OpCancel, ids); err != nil {
		return err
	}
	var errs []error
	for _, g := range s.byOrigin(ids) {
		if err := s.cancel(ctx, g); err != nil {
			errs = append(errs, err)
		}
	}
	return joinErrors(errs)
}

// joinErrors is like [errors.Join], but returns a single error unwrapped.
func joinErrors(errs []error) error {
	if len(errs) == 1 {
		return errs[0]
	}
	return errors.Join(errs...)
}

func (s *Site) check(op Op, ids []JobID) error {
	for _, id := range ids {
		if err := id.Validate(); err != nil {
			return &Error{Class: Invalid, Op: op, Site: s.cfg.Name, Err: err}
		}
	}
	return nil
}

// cancel cancels jobs that were submitted over the same URL. An identifier may be meaningless over another
// URL, so there a job is cancelled only if Status shows that the middleware knows it.
func (s *Site) cancel(ctx context.Context, g group) error {
	remaining := g.ids
	var tried []*Error

	for _, r := range s.originFirst(g.origin) {
		err := s.try(ctx, OpCancel, r, func(ctx context.Context, r *route, l Login) error {
			here := remaining
			if r != g.origin {
				o := s.observe(r, OpStatus, "")
				all, err := l.Status(ctx, remaining...)
				if o.end(err) != nil {
					return err
				}
				here = known(all)
			}

			if len(here) == 0 {
				return nil
			}
			if err := s.observe(r, OpCancel, "").about(here).end(l.Cancel(ctx, here...)); err != nil {
				return err
			}
			remaining = slices.DeleteFunc(slices.Clone(remaining), func(id JobID) bool { return slices.Contains(here, id) })
			return nil
		})
		if err != nil {
			tried = append(tried, s.fill(err, OpCancel, r))
		}
		if len(remaining) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
	}

	if len(tried) == 0 {
		return nil // the remaining jobs are unknown over every URL, which is not an error
	}
	return s.join(OpCancel, tried)
}

// known returns the identifiers of the jobs whose state is not Unknown.
func known(all []JobStatus) []JobID {
	var ids []JobID
	for _, st := range all {
		if st.State != Unknown {
			ids = append(ids, st.ID)
		}
	}
	return ids
}

// queryStatus queries the status of jobs, starting with the URL over which each was submitted. An answer
// over another URL is used only if it is not Unknown.
func (s *Site) queryStatus(ctx context.Context, ids []JobID) (map[JobID]JobStatus, error) {
	answers := make(map[JobID]JobStatus, len(ids))
	var errs []error

	for _, g := range s.byOrigin(ids) {
		remaining := g.ids
		var tried []*Error
		for _, r := range s.originFirst(g.origin) {
			var all []JobStatus
			err := s.try(ctx, OpStatus, r, func(ctx context.Context, r *route, l Login) error {
				o := s.observe(r, OpStatus, "")
				var err error
				all, err = l.Status(ctx, remaining...)
				return o.end(err)
			})
			if err == nil {
				remaining = s.collectAnswers(answers, remaining, all, r, g.origin)
			} else {
				tried = append(tried, s.fill(err, OpStatus, r))
			}
			if len(remaining) == 0 || ctx.Err() != nil {
				break
			}
		}

		if len(remaining) > 0 && len(tried) > 0 {
			errs = append(errs, s.join(OpStatus, tried))
			continue
		}
		for _, id := range remaining {
			answers[id] = JobStatus{ID: id, Exit: -1}
		}
	}

	return answers, joinErrors(errs)
}

// collectAnswers copies the job statuses that were received over r into answers. An Unknown status counts
// only if the job was submitted over r. It returns the jobs that still have no answer.
func (s *Site) collectAnswers(answers map[JobID]JobStatus, asked []JobID, all []JobStatus, r, origin *route) []JobID {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range all {
		if st.State == Unknown && r != origin {
			continue
		}
		answers[st.ID] = st
		if st.State != Unknown {
			s.poll.record(st.ID).origin = r
		}
	}

	var remaining []JobID
	for _, id := range asked {
		if _, ok := answers[id]; !ok {
			remaining = append(remaining, id)
		}
	}
	return remaining
}

// group is a set of jobs that were submitted over the same URL of a site. If that URL is not known, origin
// is nil.
type group struct {
	origin *route
	ids    []JobID // sorted, without duplicates
}

// byOrigin groups jobs by the URL over which they were submitted. The group whose URL is not known comes
// last.
func (s *Site) byOrigin(ids []JobID) []group {
	s.mu.Lock()
	defer s.mu.Unlock()

	origins := make(map[*route][]JobID)
	for _, id := range ids {
		var origin *route
		if len(s.routes) == 1 {
			origin = s.routes[0]
		} else if rec := s.poll.known[id]; rec != nil {
			origin = rec.origin
		}
		origins[origin] = append(origins[origin], id)
	}

	var groups []group
	for _, origin := range append(slices.Clone(s.routes), nil) {
		if all := origins[origin]; len(all) > 0 {
			slices.Sort(all)
			groups = append(groups, group{origin, slices.Compact(all)})
		}
	}
	return groups
}

func (s *Site) originFirst(origin *route) []*route {
	if origin == nil {
		return s.routes
	}
	order := []*route{origin}
	for _, r := range s.routes {
		if r != origin {
			order = append(order, r)
		}
	}
	return order
}

// submitted records that the jobs were submitted over r.
func (s *Site) submitted(r *route, ids []JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.poll.record(id).origin = r
	}
}

// maxKnown is the number of job records at which the records of unwatched jobs are dropped.
const maxKnown = 4 * MaxCount

// record is the cached state of one job.
type record struct {
	origin   *route
	status   JobStatus
	reported bool // the site has answered at least once
	missing  int  // consecutive polls that reported the job as Unknown
	watchers int
}

// record returns the record of a job, and creates it if necessary.
func (p *poller) record(id JobID) *record {
	rec := p.known[id]
	if rec == nil {
		if len(p.known) >= maxKnown {
			maps.DeleteFunc(p.known, func(_ JobID, rec *record) bool { return rec.watchers == 0 })
		}
		rec = &record{status: JobStatus{ID: id, Exit: -1}}
		p.known[id] = rec
	}
	return rec
}

// merge updates the record with a reported status, and reports whether watchers should be notified. A
// state moves backwards only for a job that is reported as requeued, and a final state never changes. A job that is
// Unknown grace times in a row becomes Failed.
func (rec *record) merge(st JobStatus, grace int) bool {
	first := !rec.reported
	rec.reported = true
	if rec.status.State.Final() {
		return first
	}

	if st.State == Unknown {
		rec.missing++
		if rec.missing < grace {
			return first
		}
		rec.status.State = Failed
		rec.status.Exit = -1
		rec.status.Reason = "the site no longer has a record of the job"
		return true
	}

	rec.missing = 0

	movesBack := st.State < rec.status.State && rec.status.State > Held
	if (movesBack && st.Eviction != Requeued) || st == rec.status {
		return first
	}
	rec.status = st
	return true
}
