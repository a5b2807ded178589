package gat

import (
	"context"
	"errors"
	"time"
)

// HostMaker is the ability to make hosts that are then reached by SSH, as a cloud does.
//
// Hosts cost money, so none may be forgotten: each has an end that the site enforces, and
// belongs to a group whose name the caller can write down before the hosts exist.
type HostMaker interface {
	// MakeHosts asks for a group of hosts and returns when the site has accepted the
	// request. If the group exists already it does nothing, so that a call whose answer was
	// lost can be repeated.
	MakeHosts(ctx context.Context, spec HostSpec) error

	// Hosts lists the hosts of a group that have not ended, also those that another login
	// has made. An unknown group has none.
	Hosts(ctx context.Context, group string) ([]Host, error)

	// EndHosts ends hosts. One that has ended or is unknown is no error. It returns when the
	// site has accepted the request; Hosts tells when they are gone.
	EndHosts(ctx context.Context, ids ...JobID) error
}

// HostSpec describes a group of hosts.
type HostSpec struct {
	Group string // its name, of the characters of JobSpec.Name
	Count int    // at least 1
	Key   string // the public key that may log in, as a line of authorized_keys

	// Resources is what each host needs. Walltime is required: a host ends by itself that
	// long after the request, at the latest.
	Resources Resources
}

// Validate reports what is wrong with a specification.
func (s HostSpec) Validate() error {
	if s.Group == "" || s.Count < 1 || s.Key == "" || s.Resources.Walltime <= 0 {
		return errors.New("hosts need a group, a count, a public key and a wall time")
	}
	return errors.Join(validateName(s.Group), s.Resources.validate())
}

// Host is a host that a [HostMaker] has made.
type Host struct {
	ID      JobID
	Address string    // USER@HOST:PORT of its SSH server; empty while it starts
	Key     string    // its public host key, such as "ssh-ed25519 AAAA..."; set if Address is
	Until   time.Time // when it ends by itself
}

// MakeHosts asks for a group of hosts. See [HostMaker].
func (s *Site) MakeHosts(ctx context.Context, spec HostSpec) error {
	if err := spec.Validate(); err != nil {
		return &Error{Class: Invalid, Op: "make hosts", Site: s.cfg.Name, Err: err}
	}
	return s.withMaker(ctx, "make hosts", spec.Group, nil, func(ctx context.Context, m HostMaker) error { return m.MakeHosts(ctx, spec) })
}

// Hosts lists the hosts of a group. See [HostMaker].
func (s *Site) Hosts(ctx context.Context, group string) (hosts []Host, err error) {
	err = s.withMaker(ctx, "list hosts", group, nil, func(ctx context.Context, m HostMaker) (err error) {
		hosts, err = m.Hosts(ctx, group)
		return err
	})
	return hosts, err
}

// EndHosts ends hosts. See [HostMaker].
func (s *Site) EndHosts(ctx context.Context, ids ...JobID) error {
	return s.withMaker(ctx, "end hosts", "", ids, func(ctx context.Context, m HostMaker) error { return m.EndHosts(ctx, ids...) })
}

// withMaker uses the first URL only: another might make a second group of the same name.
func (s *Site) withMaker(ctx context.Context, op, group string, ids []JobID, do func(context.Context, HostMaker) error) error {
	return s.each(ctx, op, s.routes[:1], func(ctx context.Context, r *route, l Login) error {
		m, err := able[HostMaker](l, "make hosts")
		if err != nil {
			return err
		}
		o := s.observe(r, op, group)
		return o.about(ids).end(do(ctx, m))
	})
}

var _ HostMaker = (*Site)(nil)
