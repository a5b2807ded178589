//go:build linux && !(amd64 || arm64)

package seccomp

import "errors"

// Install fails, because the filter exists only for amd64 and arm64.
func Install(string, *Scope) error { return errors.ErrUnsupported }

// Confine fails like [Install].
func Confine(string, *Scope) error { return errors.ErrUnsupported }
