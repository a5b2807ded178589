package provision

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/command"
	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/pilot/bootrecord"
	"github.com/zorilla-grid/zorilla/pilot/policy"
)

// A deniedError says that the administrator of a site's host does not want us
// there. Its class is [gat.Denied]: trying again is no use.
type deniedError struct {
	site   string
	denial *policy.Denial
}

func (e *deniedError) Error() string { return fmt.Sprintf("site %s: %v", e.site, e.denial) }

// Unwrap returns the error with its class.
func (e *deniedError) Unwrap() error {
	return &gat.Error{Class: gat.Denied, Op: "start", Site: e.site, Err: e.denial}
}

// permitted reports, as an error, that the policy of a host, as a look at it told,
// does not let run there what would.
func (r *Site) permitted(h *host.Host) error {
	hub, pilots := r.site.AtLogin()
	if h.Behind != "" {
		hub, pilots = false, true
	}
	d := h.Denial(hub, pilots)
	if d == nil {
		return nil
	}
	return &deniedError{r.site.Name, d}
}

// denied returns the error of an agent that ended on a host whose administrator does
// not want it, or where a line of the site's setup fails, by what it said and its exit
// status; nil when that was not why.
func denied(site, host, said string, exit int) error {
	if e, ok := bootrecord.SetupErrorIn(strings.TrimPrefix(said, ": ")); ok {
		return &gat.Error{Class: gat.Permanent, Op: "prepare " + host, Site: site, Err: e, Hint: "mend setup in the sites file"}
	}
	if e, ok := bootrecord.MissingErrorIn(strings.TrimPrefix(said, ": ")); ok {
		return &gat.Error{Class: gat.Permanent, Op: "prepare " + host, Site: site, Err: fmt.Errorf("there is no %s on the PATH", e.Program),
			Hint: command.Cure(e.Program, site)}
	}
	d, ok := policy.DenialIn(strings.TrimPrefix(said, ": "))
	switch {
	case ok:
	case exit == policy.ExitDenied:
		d = &policy.Denial{Host: host, Message: "its words are in " + policy.Path + " there"}
	default:
		return nil
	}
	return &deniedError{site, d}
}
