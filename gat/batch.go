package gat

import (
	"context"
	"net/url"
	"time"
)

// Describe returns a description of the site's scheduler. If the site has none, the error matches
// [ErrCannot]. See [Describer].
func (s *Site) Describe(ctx context.Context) (QueueInfo, error) {
	var info QueueInfo
	err := s.each(ctx, OpDescribe, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Describer](l, "describe a scheduler")
		if err != nil {
			return err
		}
		o := s.observe(r, OpDescribe, "")
		info, err = a.Describe(ctx)
		return o.end(err)
	})
	return info, err
}

// Find returns the user's unfinished jobs that have the given name, using the first URL that supports it.
// The result comes from a listing that is not older than since, so Find may wait for up to one poll
// interval. If the site has no scheduler, the error matches [ErrCannot]. See [Finder].
func (s *Site) Find(ctx context.Context, name string, since time.Time) ([]JobStatus, error) {
	var all []JobStatus
	err := s.each(ctx, OpFindJobs, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Finder](l, "find jobs by name")
		if err != nil {
			return err
		}
		o := s.observe(r, OpFindJobs, name)
		found, err := a.Find(ctx, name, since)
		if o.end(err) != nil {
			return err
		}
		all = found
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, st := range found {
			s.poll.record(st.ID).origin = r
		}
		return nil
	})
	return all, err
}

// Inside uses the scheduler to run a command on a node of a running job. Nodes are numbered from 0. Inside
// first tries the URL through which the job was submitted. The process is closed when ctx ends. See
// [Insider].
func (s *Site) Inside(ctx context.Context, id JobID, node int, c Command) (Process, error) {
	if err := c.ValidateInside(); err != nil {
		return nil, &Error{Class: Invalid, Op: OpRunInside, Site: s.cfg.Name, Err: err}
	}
	if err := s.check(OpRunInside, []JobID{id}); err != nil {
		return nil, err
	}

	s.mu.Lock()
	var origin *route
	if rec := s.poll.known[id]; rec != nil {
		origin = rec.origin
	}
	s.mu.Unlock()

	var p Process
	err := s.each(ctx, OpRunInside, s.originFirst(origin), func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Insider](l, "run commands inside jobs")
		if err != nil {
			return err
		}
		o := s.observe(r, OpRunInside, c.Text()).about([]JobID{id})
		inner, err := a.Inside(ctx, id, node, c)
		if err != nil {
			return o.end(err)
		}
		p = o.process(&process{inner, s, r})
		return nil
	})

	if err != nil {
		return nil, err
	}
	return p, nil
}

// headSuffix follows the name of a site in the name of its [Site.Head].
const headSuffix = "/head"

// Head returns a site for the host that runs the scheduler's commands. The jobs of that site are
// plain processes on the host and bypass the queue. It has no logins of its own: for each URL it uses,
// renews and waits for the login of s. If s has no scheduler, the errors of its operations match
// [ErrCannot].
//
// Close the returned site before s. Closing it leaves the logins open.
func (s *Site) Head() *Site {
	cfg := s.cfg
	cfg.Name += headSuffix
	in := newSite(cfg)
	for _, r := range s.routes {
		in.routes = append(in.routes, &route{url: r.url, text: r.text, backend: head{s, r}, borrowed: true})
	}
	return in
}

// head is a backend that, instead of logging in, returns the login to the host on which another site runs
// its scheduler's commands. See [Headed].
type head struct {
	outer *Site
	via   *route
}

func (h head) Schemes() []string    { return nil }
func (h head) Check(*url.URL) error { return nil }

func (h head) Open(ctx context.Context, _ Target) (Login, error) {
	var login Login
	err := h.outer.once(ctx, OpLogIn, h.via, func(_ context.Context, _ *route, l Login) error {
		a, err := ability[Headed](l, "bypass the scheduler, because the site has none")
		if err == nil {
			login = a.Head()
		}
		return err
	})
	return login, err
}
