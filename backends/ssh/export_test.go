package ssh

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// Errors that tests match.
var (
	ErrTimeout           = errTimeout
	ErrHungUp            = errHungUp
	ErrClosedInHandshake = shell.ErrDropped
)

// UnlockHint differs between systems.
var UnlockHint = unlockHint

// IsUnknownHost reports whether err is the error for a host that has no known key.
func IsUnknownHost(err error) bool {
	_, ok := errors.AsType[*unknownHost](err)
	return ok
}

// FailureAfterPassword returns the error of a login that failed with err after the user typed a password.
func FailureAfterPassword(err error) error {
	t := new(keyring).authentication(context.Background(), endpoint{user: "me", host: "h", port: "22"}, nil)
	t.typed = 1
	t.answered = true
	return classified(gat.OpLogIn, "ssh://h", t.failure(context.Background(), false, err))
}
