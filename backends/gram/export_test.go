package gram

import "time"

// Errors that tests match.
var (
	ErrNotGRAM      = errNotGRAM
	ErrTimeout      = errTimeout
	ErrRejected     = errRejected
	ErrResponseLost = errResponseLost
)

// DiskFullHint is part of the hint of every error that a full disk at the site can cause.
const DiskFullHint = diskFullHint

// Known reports whether the code has a description.
func (c Code) Known() bool { return descriptions[c] != "" }

// NewWith returns a backend with the given environment, clock and request timeout.
func NewWith(env map[string]string, now func() time.Time, timeout time.Duration) *Backend {
	b := New()
	b.getenv = func(name string) string { return env[name] }
	b.now = now
	b.timeout = timeout
	return b
}
