package gram

import "time"

// NewWith returns a backend with its own environment, clock and time limit for requests.
func NewWith(env map[string]string, now func() time.Time, timeout time.Duration) *Backend {
	b := New()
	b.getenv, b.now, b.timeout = func(name string) string { return env[name] }, now, timeout
	return b
}
