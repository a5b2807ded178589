//go:build !amd64 && !arm64

package restrict

import "errors"

// Seccomp fails, because the filter exists only for amd64 and arm64.
func Seccomp(Sockets, bool) error { return errors.New("a sandbox needs an amd64 or arm64 processor") }

// KeepLimits fails like [Seccomp].
func KeepLimits() error { return Seccomp(Sockets{}, false) }
