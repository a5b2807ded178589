package gat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
)

// cannot is the error for an optional operation that a backend does not support. Its value names the
// operation.
type cannot string

func (c cannot) Error() string        { return "cannot " + string(c) }
func (c cannot) Is(target error) bool { return target == ErrCannot }

// ability returns l as the optional interface A. If l does not implement A, it returns an error that
// matches [ErrCannot].
func ability[A any](l Login, what string) (A, error) {
	a, ok := l.(A)
	if !ok {
		return a, &Error{Class: Permanent, Err: cannot(what)}
	}
	return a, nil
}

// Run starts a command at the site and returns without waiting for it. The process is closed when ctx
// ends. See [Runner].
func (s *Site) Run(ctx context.Context, c Command) (Process, error) {
	if err := c.Validate(); err != nil {
		return nil, &Error{Class: Invalid, Op: OpRun, Site: s.cfg.Name, Err: err}
	}

	var p Process
	err := s.each(ctx, OpRun, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Runner](l, "run commands")
		if err != nil {
			return err
		}

		o := s.observe(r, OpRun, c.Text())
		inner, err := a.Run(ctx, c)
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

// Forward connects to a socket on the site's login host. A failed connection is neither retried nor tried
// over another URL. See [Forwarder].
func (s *Site) Forward(ctx context.Context, network, address string) (net.Conn, error) {
	var conn net.Conn
	err := s.each(ctx, OpForward, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Forwarder](l, "forward connections")
		if err != nil {
			return &finalError{err}
		}
		o := s.observe(r, OpForward, network+":"+address)
		if conn, err = a.Forward(ctx, network, address); err != nil {
			return &finalError{o.end(err)}
		}
		conn = o.conn(conn)
		return nil
	})
	return conn, err
}

// process wraps a Process to add the site and URL to the errors of Wait.
type process struct {
	Process
	site *Site
	via  *route
}

func (p *process) Wait() (int, error) {
	code, err := p.Process.Wait()
	if err != nil {
		return code, p.site.fill(err, "wait for command", p.via)
	}
	return code, nil
}

// Put writes a file at the site atomically. It retries, or falls back to another URL, only if r is
// seekable or nothing has been read from r yet. See [Files].
func (s *Site) Put(ctx context.Context, path string, mode fs.FileMode, r io.Reader) error {
	src := &counter{r: r}
	seeker, canSeek := r.(io.Seeker)
	var start int64
	if canSeek {
		pos, err := seeker.Seek(0, io.SeekCurrent)
		start = pos
		canSeek = err == nil
	}

	return s.each(ctx, OpPut, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Files](l, "put files")
		if err != nil {
			return err
		}

		if src.n.Load() > 0 {
			if _, err := seeker.Seek(start, io.SeekStart); err != nil {
				return &finalError{fmt.Errorf("put %s: rewind the source: %w", path, err)}
			}
			src.n.Store(0)
		}

		o := s.observe(r, OpPut, path)
		err = a.Put(ctx, path, mode, src)
		o.addBytes(src.n.Load(), 0)
		o.finish(err)
		if err != nil && src.n.Load() > 0 && !canSeek {
			return &finalError{err}
		}
		return err
	})
}

// Get copies at most limit bytes of a file at the site to w. A negative limit means the whole file. Get
// retries, or falls back to another URL, only if nothing has been written to w yet. See [Files].
func (s *Site) Get(ctx context.Context, path string, w io.Writer, limit int64) error {
	dst := &counter{w: w}
	return s.each(ctx, OpGet, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Files](l, "get files")
		if err != nil {
			return err
		}
		o := s.observe(r, OpGet, path)
		err = a.Get(ctx, path, dst, limit)
		o.addBytes(0, dst.n.Load())
		o.finish(err)
		if err != nil && dst.n.Load() > 0 {
			return &finalError{err}
		}
		return err
	})
}

// Remove removes files at the site. A missing file is not an error. See [Files].
func (s *Site) Remove(ctx context.Context, paths ...string) error {
	return s.each(ctx, OpRemove, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Files](l, "remove files")
		if err != nil {
			return err
		}
		return s.observe(r, OpRemove, strings.Join(paths, " ")).end(a.Remove(ctx, paths...))
	})
}

// counter counts the bytes that pass through a reader or a writer. It hides their other methods, so that
// no copy can bypass the count.
type counter struct {
	r io.Reader
	w io.Writer
	n atomic.Int64 // atomic because a hung transfer may still be reading or writing
}

func (c *counter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n.Add(int64(n))
	return n, err
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n.Add(int64(n))
	return n, err
}

// opLogInVia is the operation named in the errors of [Site.Inner]. The URL that follows it in a message is
// that of the jump host.
const opLogInVia Op = "log in via"

// Inner logs in to a host that is reachable only from this site's host, and returns it as a site named
// "SITE/HOST". If dial is nil, this site's host opens the connection. If that host forbids forwarding, the
// error matches [ErrForwarding].
//
// The new site renews its login through s, so close it before s. See [Inward].
func (s *Site) Inner(ctx context.Context, host string, dial DialFunc) (*Site, error) {
	u, err := url.Parse(s.routes[0].url.Scheme + "://" + host)
	if err == nil {
		onlyHost := u.Path == "" && u.RawQuery == "" && u.Fragment == ""
		if u.Host == "" || !onlyHost {
			err = errors.New("not a valid host name")
		}
	}
	if err != nil {
		return nil, &Error{Class: Invalid, Op: opLogInVia, Site: s.cfg.Name,
			Err: fmt.Errorf("host %q: %w", host, err), Hint: "write the host as NAME or USER@NAME:PORT"}
	}

	cfg := s.cfg
	cfg.Name += "/" + u.Hostname()
	cfg.URLs = []*url.URL{u}
	in := newSite(cfg)
	in.routes = []*route{{url: u, text: printable(u), backend: inward{s, host, dial}}}

	if err := in.Login(ctx); err != nil {
		in.Close()
		return nil, err
	}
	return in, nil
}

// inward is a backend that logs in to a host through another site's host. It does not retry, because the
// [Site] that uses it does.
type inward struct {
	outer *Site
	host  string
	dial  DialFunc
}

func (i inward) Schemes() []string    { return nil }
func (i inward) Check(*url.URL) error { return nil }

func (i inward) Open(ctx context.Context, _ Target) (Login, error) {
	slot := loginSlotOf(ctx, nil)

	var tried []*Error
	for _, r := range i.outer.routes {
		var login Login
		err := i.outer.once(ctx, opLogInVia, r, func(ctx context.Context, _ *route, l Login) error {
			a, err := ability[Inward](l, "log in to other hosts")
			if err != nil {
				return err
			}
			// Acquire the slot in the semaphore for concurrent logins only now, because the login to the
			// jump host may have needed one first.
			if err := slot.acquire(ctx); err != nil {
				return err
			}
			login, err = a.Inner(ctx, i.host, i.dial)
			return err
		})
		if err == nil {
			return login, nil
		}
		tried = append(tried, i.outer.fill(err, opLogInVia, r))
	}
	return nil, i.outer.join(opLogInVia, tried)
}
