package openssh

import (
	"context"
	"net/url"

	"github.com/zorilla-grid/zorilla/gat"
)

// ErrHung matches the error for an ssh that did not exit in time.
var ErrHung = errHung

// Socket returns the control socket of a login's master, and reports whether this package started that
// master.
func Socket(l gat.Login) (path string, own bool) {
	n := l.(*login).line
	return n.path, n.own != nil
}

// Explain calls explain for a destination of the form [user@]alias[:port].
func Explain(output, destination string, canPrompt bool) error {
	u, err := url.Parse("openssh://" + destination)
	if err != nil {
		return err
	}
	to, err := parseURL(u)
	if err != nil {
		return err
	}
	return explain(output, to, canPrompt)
}

// Talk performs a complete exchange with the master at path. It is for the fuzzer.
func Talk(ctx context.Context, path string) error {
	m, err := dialMux(ctx, path)
	if err != nil {
		return err
	}
	defer m.conn.Close()
	if err := m.alive(); err != nil {
		return err
	}
	return m.opened()
}
