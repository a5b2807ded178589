package guest

import (
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Event is news for the guest's owner. Exactly one field is set. A pilot writes each as a line of JSON,
// and its last one has Left or Failed. The texts may come from the launcher, and are not safe to print.
type Event struct {
	Joined    *Joined      `json:",omitempty"`
	Activity  *Activity    `json:",omitempty"`
	Paused    *bool        `json:",omitempty"` // the workers give way to the owner's programs, or may run again
	Left      *wire.Reason `json:",omitempty"`
	Failed    *Failure     `json:",omitempty"`
	Rejoining bool         `json:"-"` // the pilot has lost the session, and [Run] will start another
}

// Joined reports that the launcher has admitted a pilot.
type Joined struct {
	Inviter string       // USER@HOST, as the launcher claims it
	Site    string       // the guest's name in the session
	Sandbox wire.Sandbox // zero if jobs run without one
	Offer   wire.Offer   // the limits that apply after the host's policy
}

// A FailureKind classifies a [Failure].
type FailureKind int

// The kinds of failures.
const (
	Other       FailureKind = iota // only Detail is known
	WeakSandbox                    // the host lacks the strongest sandbox; the token has not been used
	Refused                        // the launcher has refused the guest
	Closed                         // each address of the token is closed, or belongs to another session
	Unreachable                    // the launcher has not answered
)

// A Failure is the reason why a pilot has not joined the session, or has failed.
type Failure struct {
	Kind    FailureKind
	Detail  string         // the text of the error
	Sandbox wire.Sandbox   // for WeakSandbox: the host's best sandbox; zero if it has none
	Refusal *ca.GuestError // for Refused
}

func (f *Failure) Error() string { return f.Detail }

// CheckSandbox returns a [Failure] unless the owner accepts the result of probing the host's sandbox.
func CheckSandbox(s wire.Sandbox, probeErr error, trust bool) error {
	switch {
	case trust, probeErr == nil && s == wire.Sandbox{Level: wire.SandboxFull}:
		return nil
	case probeErr != nil:
		return &Failure{Kind: WeakSandbox, Detail: probeErr.Error()}
	}
	return &Failure{Kind: WeakSandbox, Sandbox: s, Detail: "the sandbox is not at its strongest level"}
}
