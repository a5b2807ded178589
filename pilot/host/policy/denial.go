package policy

import "strings"

// ExitDenied is the exit status of an agent that the host's administrator does not
// want: EX_NOPERM of sysexits(3).
const ExitDenied = 77

// Ended is the reason that agents give which leave because the host's policy
// bounds their life.
const Ended = "policy"

// A Denial is why no agent may run on a host. Where it is seen before an agent
// was started, and when an agent was, it reads the same.
type Denial struct{ Host, Message string }

// Texts of denials, as agents write them to their standard error: before the host, and
// between the host and the message.
const (
	DeniedBy = "the administrator of "
	denies   = " denies: "
)

func (d *Denial) Error() string { return DeniedBy + d.Host + denies + d.Message }

// DenialIn finds a denial in what an agent wrote to its standard error, or in the
// reason with which a pilot left.
func DenialIn(text string) (*Denial, bool) {
	for line := range strings.Lines(text) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "zorilla-pilot: ")
		if rest, ok := strings.CutPrefix(line, DeniedBy); ok {
			if host, message, ok := strings.Cut(rest, denies); ok {
				return &Denial{host, message}, true
			}
		}
	}
	return nil, false
}

// DenialOf returns why a host's policy, or an error of reading it, lets no agent run
// there at all; nil when it lets some.
func DenialOf(host string, p Policy, err error) *Denial {
	switch {
	case err != nil:
		return &Denial{host, err.Error() + "; nothing runs there until that is mended"}
	case p.Deny && p.Message != "":
		return &Denial{host, p.Message}
	case p.Deny:
		return &Denial{host, "deny = true in " + Path}
	}
	return nil
}

// NoPilots returns why a policy that lets hubs run lets no pilot; nil when it does.
func NoPilots(host string, p Policy) *Denial {
	said := ""
	if p.Message != "" {
		said = "; " + p.Message
	}
	switch {
	case p.NoPilots:
		return &Denial{host, "no pilot may run there (max_pilots = 0)" + said}
	case p.CPU > 0 && p.CPU < 1000:
		return &Denial{host, "no pilot may run there (max_cpu is less than a core)" + said}
	}
	return nil
}
