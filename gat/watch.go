package gat

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// slowPoll is the duration of a poll after which its watchers get an error. The poll continues until [Site.Timeout].
const slowPoll = 2 * time.Minute

// poller holds the state of the single poll that covers all watched jobs of a site. It is guarded by
// Site.mu.
type poller struct {
	known    map[JobID]*record
	watchers []*watcher
	running  bool
	last     time.Time     // start of the last poll
	hurried  time.Time     // when PollSoon last took effect
	added    chan struct{} // signals a new watcher; capacity 1
}

// watcher is the state of one iteration over a Watch sequence.
type watcher struct {
	open    []JobID            // jobs whose final state has not been yielded yet
	pending map[JobID]struct{} // jobs with a status that has not been yielded yet
	err     error              // error of the last poll, if not yielded yet
	ready   chan struct{}      // signals that a status or an error is ready to be yielded; capacity 1
}

func (w *watcher) wake() {
	select {
	case w.ready <- struct{}{}:
	default:
	}
}

// Watch yields the status of each job after the first poll, and again whenever any of its fields
// changes. A slow consumer gets only the latest status.
//
// A final state never changes. A running job waits again only if it is [Requeued]. A job that the site has no
// record of is reported as [Unknown], and after SiteConfig.Grace such polls as [Failed] with a reason.
//
// The sequence ends when all jobs have ended, when ctx ends, or when the site is closed. In the last case
// the final error matches [ErrClosed]. A failed poll yields an error with an empty status, and polling
// continues unless the consumer stops. The site is polled at most once per SiteConfig.PollEvery,
// regardless of the number of watchers, unless [Site.PollSoon] is called.
func (s *Site) Watch(ctx context.Context, ids ...JobID) iter.Seq2[JobStatus, error] {
	return func(yield func(JobStatus, error) bool) {
		if err := s.check("watch", ids); err != nil {
			yield(JobStatus{}, err)
			return
		}

		w, err := s.watch(ids)
		if err != nil {
			yield(JobStatus{}, err)
			return
		}
		defer s.unwatch(w, ids)

		for {
			updates, left, err := s.take(w)
			for _, st := range updates {
				if !yield(st, nil) {
					return
				}
			}
			if err != nil && !yield(JobStatus{}, err) {
				return
			}
			if left == 0 {
				return
			}

			select {
			case <-w.ready:
			case <-ctx.Done():
				return
			case <-s.life.Done():
				yield(JobStatus{}, &Error{Class: Permanent, Op: "watch", Site: s.cfg.Name, Err: ErrClosed})
				return
			}
		}
	}
}

func (s *Site) watch(ids []JobID) (*watcher, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, &Error{Class: Permanent, Op: "watch", Site: s.cfg.Name, Err: ErrClosed}
	}

	w := &watcher{pending: make(map[JobID]struct{}), ready: make(chan struct{}, 1)}
	for _, id := range ids {
		rec := s.poll.record(id)
		rec.watchers++
		if !slices.Contains(w.open, id) {
			w.open = append(w.open, id)
		}
		if rec.reported {
			w.pending[id] = struct{}{}
		}
	}

	s.poll.watchers = append(s.poll.watchers, w)
	select {
	case s.poll.added <- struct{}{}:
	default:
	}
	if !s.poll.running {
		s.poll.running = true
		s.wg.Go(s.pollLoop)
	}
	return w, nil
}

func (s *Site) unwatch(w *watcher, ids []JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.poll.record(id).watchers--
	}
	s.poll.watchers = slices.DeleteFunc(s.poll.watchers, func(o *watcher) bool { return o == w })
}

// take returns the statuses that w has not seen yet, the number of its unfinished jobs, and
// its pending error.
func (s *Site) take(w *watcher) (updates []JobStatus, left int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.open = slices.DeleteFunc(w.open, func(id JobID) bool {
		if _, ok := w.pending[id]; !ok {
			return false
		}
		st := s.poll.record(id).status
		updates = append(updates, st)
		return st.State.Final()
	})

	clear(w.pending)
	err = w.err
	w.err = nil
	return updates, len(w.open), err
}

// PollSoon makes the next poll for [Site.Watch] start now. It takes effect at most once per SiteConfig.PollEvery.
func (s *Site) PollSoon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.poll.hurried) < s.pollEveryLocked() {
		return
	}

	s.poll.hurried = time.Now()
	s.poll.last = time.Time{}
	select {
	case s.poll.added <- struct{}{}:
	default:
	}
}

// pollLoop polls while there are watchers.
func (s *Site) pollLoop() {
	for {
		s.mu.Lock()
		if len(s.poll.watchers) == 0 || s.closed {
			s.poll.running = false
			s.mu.Unlock()
			return
		}
		wait := s.pollEveryLocked() - time.Since(s.poll.last)
		s.mu.Unlock()

		select {
		case <-timing.After(s.life, wait):
			s.pollOnce()
		case <-s.poll.added: // a login may request a shorter interval after a submission
		case <-s.life.Done():
		}
	}
}

// pollEveryLocked returns the minimum interval between two polls: SiteConfig.PollEvery if set, else the
// longest interval that a login requests, else the default.
func (s *Site) pollEveryLocked() time.Duration {
	if s.cfg.PollEvery > 0 {
		return s.cfg.PollEvery
	}

	var every time.Duration
	for _, r := range s.routes {
		if p, ok := r.login.(Paced); ok {
			every = max(every, p.PollEvery())
		}
	}
	if every > 0 {
		return every
	}
	return DefaultPollEvery
}

func (s *Site) pollOnce() {
	s.mu.Lock()
	s.poll.last = time.Now()
	var ids []JobID
	for _, w := range s.poll.watchers {
		for _, id := range w.open {
			if !s.poll.record(id).status.State.Final() {
				ids = append(ids, id)
			}
		}
	}
	s.mu.Unlock()
	if len(ids) == 0 {
		return
	}

	ctx, cancel := s.WithTimeout(s.life)
	defer cancel()
	slow := timing.AfterFunc(s.life, slowPoll, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.setPollErrorLocked(s.fill(noResponseError(slowPoll), OpStatus, s.routes[0]))
	})
	answers, err := s.queryStatus(ctx, ids)
	slow.Stop()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergeLocked(answers)
	s.setPollErrorLocked(err)
}

// setPollErrorLocked passes the error of a poll, which may be nil, to all watchers.
func (s *Site) setPollErrorLocked(err error) {
	for _, w := range s.poll.watchers {
		w.err = err
		if err != nil {
			w.wake()
		}
	}
}

// mergeLocked merges the site's answers into the job records, and wakes the watchers of the jobs that
// changed.
func (s *Site) mergeLocked(answers map[JobID]JobStatus) {
	changed := make(map[JobID]bool, len(answers))
	for id, st := range answers {
		changed[id] = s.poll.record(id).merge(st, s.cfg.Grace)
	}

	for _, w := range s.poll.watchers {
		for _, id := range w.open {
			if changed[id] {
				w.pending[id] = struct{}{}
			}
		}
		if len(w.pending) > 0 {
			w.wake()
		}
	}
}
