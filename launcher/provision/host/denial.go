package host

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// This file explains why a host refuses an agent for good, so that no other is started there.

// An DeniedError says that the administrator of a site's host does not want us
// there. Its class is [gat.Denied]: trying again is no use.
type DeniedError struct {
	Site   string
	Denial *policy.Denial
}

func (e *DeniedError) Error() string { return fmt.Sprintf("site %s: %v", e.Site, e.Denial) }

// Unwrap returns the error with its class.
func (e *DeniedError) Unwrap() error {
	return &gat.Error{Class: gat.Denied, Op: "start", Site: e.Site, Err: e.Denial}
}

// Denied reads from an agent's output and exit status whether the host's policy forbade it, a
// setup line failed, or a program is missing. It returns nil for any other end.
func Denied(site, host, output string, exit int) error {
	if e, ok := boot.SetupErrorIn(strings.TrimPrefix(output, ": ")); ok {
		return &gat.Error{Class: gat.Permanent, Op: gat.Op("prepare " + host), Site: site, Err: e, Hint: "mend setup in the sites file"}
	}
	if e, ok := boot.MissingErrorIn(strings.TrimPrefix(output, ": ")); ok {
		return &gat.Error{Class: gat.Permanent, Op: gat.Op("prepare " + host), Site: site, Err: fmt.Errorf("there is no %s on the PATH", e.Program),
			Hint: command.Cure(e.Program, e.Module, site)}
	}
	if text, ok := boot.MissingGPUIn(strings.TrimPrefix(output, ": ")); ok {
		return &gat.Error{Class: gat.Permanent, Op: gat.Op("prepare " + host), Site: site, Err: errors.New(text), Hint: "--gpus N asks for GPUs of any model, --gpus 0 for none"}
	}
	d, ok := policy.DenialIn(strings.TrimPrefix(output, ": "))
	switch {
	case ok:
	case exit == policy.ExitDenied:
		d = &policy.Denial{Host: host, Message: "its words are in " + policy.Path + " there"}
	default:
		return nil
	}
	return &DeniedError{site, d}
}
