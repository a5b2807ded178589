package policy

import "github.com/zorilla-grid/zorilla/overlay/wire"

// ExitDenied is the exit status of a pilot or hub that the host's policy forbids. It is EX_NOPERM of
// sysexits(3).
const ExitDenied = 77

// ExitTooManyPilots is the exit status of a pilot whose user already runs as many on the host as max_pilots allows. It is
// EX_TEMPFAIL of sysexits(3).
const ExitTooManyPilots = 75

// A Denial is the error for a host whose policy forbids a pilot or hub. The launcher gets one when it
// reads the policy before it starts such a process, and the process gets one when it reads the policy
// itself.
type Denial struct {
	Host    string
	Message string // the administrator's message, or the rule that applies
}

func (d *Denial) Error() string {
	return "the administrator of " + d.Host + " denies access: " + d.Message
}

// Reason implements [wire.ReasonedError].
func (d *Denial) Reason() wire.Reason {
	return wire.Reason{Code: wire.ReasonDenied, Name: d.Host, Detail: d.Message}
}

// DenialOf returns the Denial of a host that allows neither pilots nor hubs, and otherwise nil. The
// arguments p and err are the results of [Read].
func DenialOf(host string, p Policy, err error) *Denial {
	switch {
	case err != nil:
		return &Denial{host, "the host's policy file is invalid or unreadable: " + err.Error()}
	case p.Deny && p.Message != "":
		return &Denial{host, p.Message}
	case p.Deny:
		return &Denial{host, "deny = true in " + Path}
	}
	return nil
}

// NoPilots returns the Denial of a host that allows hubs but no pilots, and otherwise nil.
func NoPilots(host string, p Policy) *Denial {
	suffix := ""
	if p.Message != "" {
		suffix = "; " + p.Message
	}
	switch {
	case p.NoPilots:
		return &Denial{host, "no pilot may run on this host (max_pilots = 0)" + suffix}
	case p.CPU > 0 && p.CPU < 1000:
		return &Denial{host, "no pilot may run on this host (max_cpu is less than one core)" + suffix}
	}
	return nil
}
