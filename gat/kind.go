package gat

import "slices"

// Kind describes where a site's jobs run. It is known without logging in.
type Kind struct {
	// Here is set if the login host is this machine.
	Here bool

	// Queue is the name of the site's scheduler, such as "slurm". It is empty if jobs run directly
	// on the login host.
	Queue string

	// NoShell is set if the site has no head node to log in to, and so cannot run commands. Its jobs must
	// include their files.
	NoShell bool

	// PublicScripts is set if other users may be able to read the scripts of the site's jobs. Such a site
	// rejects jobs with Stdin or Files, so a secret must reach a job through a shared directory.
	PublicScripts bool

	// ReadableSpool is set if the scheduler lists no scripts, but stores the script of a running job in a
	// file that other users of the node can read.
	ReadableSpool bool

	// TimeRanges is set if the scheduler observes [Resources].MinWalltime. Its jobs then learn the time that was granted.
	TimeRanges bool

	// Containers is set if each job is a container of Resources.Image, which the caller reaches only as an
	// [Insider]. It implies NoShell.
	Containers bool

	// ShellByJob is set if commands run on the head node through a job, which the site may refuse. They then
	// fail with [ErrForwarding], and the site can still be used like one with NoShell.
	ShellByJob bool

	// MakesHosts is set if the site starts paid instances instead of accepting jobs. See package iaas.
	MakesHosts bool
}

// A ShellLedger records the jobs that logins start on a head node to run commands; see Kind.ShellByJob. It is safe
// for concurrent use.
type ShellLedger interface {
	// Declare records that a job is about to be created. The name is unique, and a [Finder] finds the job by
	// it. If Declare fails, the login must not create the job.
	Declare(name string) error

	// Confirm records the ID of a job that was created.
	Confirm(name string, id JobID)

	// Remove records that a job was deleted.
	Remove(name string)
}

// Kinded is the ability of a [Backend] to report the kind of its sites. The sites of other backends are
// plain remote hosts.
type Kinded interface {
	Kind() Kind
}

// KindOf returns the kind of a backend's sites. It returns the zero Kind if b is nil or does not implement
// [Kinded].
func KindOf(b Backend) Kind {
	if k, ok := b.(Kinded); ok {
		return k.Kind()
	}
	return Kind{}
}

// Serving returns the backend for a URL scheme, or nil if there is none.
func Serving(backends []Backend, scheme string) Backend {
	for _, b := range backends {
		if slices.Contains(b.Schemes(), scheme) {
			return b
		}
	}
	return nil
}

// Kind returns the kind of the site's first URL.
func (s *Site) Kind() Kind { return KindOf(s.routes[0].backend) }
