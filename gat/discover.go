package gat

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Detector is the ability of a scheduler's [Backend] to detect that system on a host, and to use an
// existing login to that host.
type Detector interface {
	// Detect returns a sh script that succeeds on a host where jobs can be submitted to the system, even
	// while the scheduler is not responding. It returns "" if the system cannot be detected.
	Detect() string

	// Over is like Backend.Open, but uses an existing login to the host.
	Over(t Target, host Login) (Login, error)
}

// detectUnsupported is a script that prints the submit commands of schedulers that need a [CustomDialect]. See
// [Site.FindQueue].
const detectUnsupported = "command -v bsub\n" +
	`case $(qstat --version 2>&1) in Version:*|*"ersion: "[0-9]*) command -v qsub;; esac` + "\n"

// FindQueue detects the scheduler of the login host. It returns the system's name as used in URL
// schemes, or "" if there is none. If the host has a system that no backend supports, the error has class
// [Permanent].
func (s *Site) FindQueue(ctx context.Context) (string, error) {
	const op = "detect the scheduler of"
	var script strings.Builder
	var names []string
	for _, b := range s.cfg.Backends {
		d, ok := b.(Detector)
		if name := KindOf(b).Queue; ok && !slices.Contains(names, name) && d.Detect() != "" {
			names = append(names, name)
			fmt.Fprintf(&script, "(\n%s\n) </dev/null >/dev/null 2>&1 && echo %s &\n", d.Detect(), name)
		}
	}

	ctx, cancel := s.WithTimeout(ctx)
	defer cancel()
	p, err := s.Run(ctx, Command{Argv: []string{"/bin/sh", "-c", "# Detects the host's scheduler. Creates no files.\n" + script.String() + "wait\n" + detectUnsupported + "exit 0", "sh"}})
	if err != nil {
		return "", err
	}
	defer p.Close()

	printed, err := Collect(ctx, p, nil, 4<<10, 4<<10)
	if err == nil && printed.Status != 0 {
		err = fmt.Errorf("exit status %d: %s", printed.Status, strings.TrimSpace(string(printed.Stderr)))
	}

	all := strings.Fields(string(printed.Stdout))
	name := ""
	if i := slices.IndexFunc(names, func(n string) bool { return slices.Contains(all, n) }); i >= 0 {
		name = names[i]
	} else if err == nil && len(all) > 0 {
		err = &Error{Class: Permanent, Err: fmt.Errorf("the host has %s, which belongs to a scheduler without built-in support", all[0]),
			Hint: "copy a dialect from examples/dialects to your sites file, or write ssh://HOST to run on the host itself"}
	}

	if err != nil {
		return "", s.fill(err, op, s.routes[0])
	}
	return name, nil
}

// UseQueue makes the site submit its jobs to the named scheduler of its host, over the same login.
// It returns the site's new URLs and kind. It must be called before any job is submitted. For cluster, which may be
// empty, see [WithCluster].
func (s *Site) UseQueue(name, cluster string) (urls []*url.URL, k Kind, err error) {
	for _, r := range s.routes {
		if err := s.layer(r, name, cluster); err != nil {
			return nil, k, s.fill(err, "use the scheduler of", r)
		}
		urls = append(urls, r.url)
	}
	return urls, s.Kind(), nil
}

// ClusterOption is the option of a scheduler's URL that selects one of several clusters behind its login host.
const ClusterOption = "cluster"

// WithCluster returns a copy of u whose [ClusterOption] is cluster. An empty name removes the option.
func WithCluster(u *url.URL, cluster string) *url.URL {
	v := *u
	options := u.Query()
	if options.Get(ClusterOption) == cluster {
		return &v // other options keep their spelling
	}

	options.Del(ClusterOption)
	if cluster != "" {
		options.Set(ClusterOption, cluster)
	}
	v.RawQuery = options.Encode()
	return &v
}

// layer switches one of the site's URLs to the backend for the named scheduler, and reuses the URL's login
// to the host.
func (s *Site) layer(r *route, queue, cluster string) error {
	u := *WithCluster(r.url, cluster)
	u.Scheme = queue + "+" + u.Scheme
	b := Serving(s.cfg.Backends, u.Scheme)
	d, ok := b.(Detector)
	if !ok {
		return errors.New("no backend supports the scheme " + u.Scheme)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	r.url = &u
	r.text = printable(&u)
	r.backend = b
	if r.login == nil {
		return nil
	}

	login, err := d.Over(Target{Site: s.cfg.Name, URL: r.url, PollEvery: s.cfg.PollEvery, Polls: s.cfg.Polls, Observe: s.backendObserver(r)}, r.login)
	if err != nil {
		return err
	}
	r.login = login
	s.monitorLocked(r, login)
	return nil
}
