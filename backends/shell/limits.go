package shell

import (
	"cmp"
	"time"
)

// Limits holds the limits of a connection to a host. Zero values mean the defaults.
type Limits struct {
	// Timeout limits each of the steps of making a connection. Time spent waiting for the user to answer a
	// prompt does not count. A ConnectTimeout in the user's configuration overrides it. Zero means 10 s.
	Timeout time.Duration

	// KeepAlive is the interval between keepalive requests to the server. The login ends after three go
	// unanswered. Zero means 15 s.
	KeepAlive time.Duration

	// Sessions is how many commands and file transfers one login runs at once; more wait.
	// Long-lived commands count. Servers allow 10 by default. Zero means 8.
	Sessions int
}

// Complete fills in the defaults.
func (l Limits) Complete() Limits {
	return Limits{
		Timeout:   cmp.Or(max(l.Timeout, 0), 10*time.Second),
		KeepAlive: cmp.Or(max(l.KeepAlive, 0), 15*time.Second),
		Sessions:  cmp.Or(max(l.Sessions, 0), 8),
	}
}
