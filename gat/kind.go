package gat

import "slices"

// Kind says of a site, before any login, where its jobs run.
type Kind struct {
	// Here says that the host logged in to is this machine.
	Here bool

	// Queue is the name of the queueing system that starts jobs on nodes of its choice, such
	// as "slurm". It is empty where jobs run on the host logged in to.
	Queue string

	// NoShell says that the site runs no commands: it has no head node to log in to. Its
	// queue takes jobs that carry their files.
	NoShell bool

	// MakesHosts says that the site takes no jobs: it starts instances, which cost money. See package iaas.
	MakesHosts bool
}

// Kinded is the ability of a [Backend] to say of what kind its sites are. Those of others
// are hosts elsewhere.
type Kinded interface {
	Kind() Kind
}

// KindOf returns the kind of a backend's sites; that of nil is the zero value.
func KindOf(b Backend) Kind {
	if k, ok := b.(Kinded); ok {
		return k.Kind()
	}
	return Kind{}
}

// Serving returns the one of the backends that serves a URL scheme, nil if there is none.
func Serving(backends []Backend, scheme string) Backend {
	for _, b := range backends {
		if slices.Contains(b.Schemes(), scheme) {
			return b
		}
	}
	return nil
}

// Kind returns the kind of the site, by its first URL.
func (s *Site) Kind() Kind { return KindOf(s.routes[0].backend) }
