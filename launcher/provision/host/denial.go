package host

import (
	"errors"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A DeniedError reports that the administrator's policy on a host forbids hubs or pilots. Its class is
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

// ErrNoGPUModel matches the error of a site that has no GPU of the requested model.
var ErrNoGPUModel = errors.New("no GPU of model")

type noGPUModel struct{ error }

func (noGPUModel) Is(target error) bool { return target == ErrNoGPUModel }

// Denied returns an error if a host can never run a hub or pilot: its policy forbids them, a setup command
// failed, or a program or a GPU is missing. The arguments reason and exit describe how a hub or pilot
// exited there. Denied returns nil for any other cause.
func Denied(site, host string, reason wire.Reason, exit int) error {
	e := &gat.Error{Class: gat.Permanent, Op: gat.Op("prepare " + host), Site: site, Err: errors.New(format.Reason(reason))}
	switch {
	case reason.Code == wire.ReasonSetupFailed:
		e.Hint = "fix the site's setup commands, or replace them with --set setup=COMMAND"
	case reason.Code == wire.ReasonMissingProgram:
		e.Err = errors.New(format.NotOnPath(reason.Name))
		e.Hint = command.MissingProgramHint(reason.Name, reason.Detail, site)
	case reason.Code == wire.ReasonMissingGPU:
		e.Err = noGPUModel{e.Err}
		e.Hint = "--gpus N accepts GPUs of any model, and --gpus 0 runs without a GPU"
	case reason.Code == wire.ReasonDenied:
		return &DeniedError{site, &policy.Denial{Host: reason.Name, Message: reason.Detail}}
	case exit == policy.ExitDenied:
		return &DeniedError{site, &policy.Denial{Host: host, Message: "see " + policy.Path + " on that host"}}
	default:
		return nil
	}
	return e
}

// AgentOutput is the standard error of a hub or pilot that has failed.
type AgentOutput struct {
	Text   string      // text to show to the user; may be empty
	Reason wire.Reason // cause of the failure; zero if the hub or pilot reported none
}

// ParseAgentOutput finds the machine-readable failure reason in the standard error of a hub or pilot. In
// the returned text, it replaces that line with a sentence for the user.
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
