package host

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A DeniedError reports that the policy of a site's host forbids agents. Its class is
// [gat.Denied], so the caller does not retry.
type DeniedError struct {
	Site   string
	Denial *policy.Denial
}

func (e *DeniedError) Error() string { return gat.AtSite(e.Site, e.Denial).Error() }

// Unwrap returns the error with its class.
func (e *DeniedError) Unwrap() error {
	return &gat.Error{Class: gat.Denied, Op: "start", Site: e.Site, Err: e.Denial}
}

// Denied returns the error of a host that can never run an agent: its policy forbids it, a setup
// line failed, or a program or a GPU is missing. Reason and exit describe how an agent ended there.
// Denied returns nil for any other end.
func Denied(site, host string, reason wire.Reason, exit int) error {
	e := &gat.Error{Class: gat.Permanent, Op: gat.Op("prepare " + host), Site: site, Err: errors.New(format.Reason(reason))}
	switch {
	case reason.Code == wire.ReasonSetupFailed:
		e.Hint = "mend setup in the sites file"
	case reason.Code == wire.ReasonMissingProgram:
		e.Err = fmt.Errorf("there is no %s on the PATH", reason.Name)
		e.Hint = command.MissingProgramHint(reason.Name, reason.Detail, site)
	case reason.Code == wire.ReasonMissingGPU:
		e.Hint = "--gpus N asks for GPUs of any model, --gpus 0 for none"
	case reason.Code == wire.ReasonDenied:
		return &DeniedError{site, &policy.Denial{Host: reason.Name, Message: reason.Detail}}
	case exit == policy.ExitDenied:
		return &DeniedError{site, &policy.Denial{Host: host, Message: "its words are in " + policy.Path + " there"}}
	default:
		return nil
	}
	return e
}

// AgentOutput is the standard error of an agent that has failed.
type AgentOutput struct {
	Text   string      // for the user; may be empty
	Reason wire.Reason // zero if the agent reported none
}

// ParseAgentOutput finds the reason in an agent's standard error. In the text, it replaces the
// line that holds the reason by a sentence.
func ParseAgentOutput(stderr string) AgentOutput {
	var out AgentOutput
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	for i, line := range lines {
		if reason, ok := boot.ParseFailure(line); ok {
			out.Reason = reason
			lines[i] = "zorilla-pilot: " + format.Reason(reason)
		}
	}
	out.Text = strings.Join(lines, "\n")
	return out
}
