package testbed

import (
	"context"
	"errors"
	"testing"
)

// Farm is a running [Net] with a fixed layout and no network delay. It has one host for each typical login
// situation.
type Farm struct {
	*Net

	// Plain has a .bashrc that writes to stdout and stderr for every command.
	Plain *Host
	// Bastion is in the client's network and in that of Inner1 and Inner2.
	Bastion *Host
	// Inner1 and Inner2 can be reached from Bastion and from each other only.
	Inner1, Inner2 *Host
	// NoForward refuses to forward TCP connections and Unix sockets in either direction. It is the gateway
	// to Inner3.
	NoForward *Host
	// Inner3 can be reached from NoForward only.
	Inner3 *Host

	clientPort port
}

// SSH starts a farm and closes it when the test ends. It skips or fails the test as [Require] does.
// Starting takes a fraction of a second. Tests that neither kill nor disconnect hosts should use [Shared].
func SSH(t testing.TB) *Farm {
	t.Helper()
	return startForTest(t, start)
}

// start starts a farm. The caller closes it.
func start(ctx context.Context) (_ *Farm, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	f := &Farm{Net: newNet()}
	f.layOut(newSubnet())
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	if err := f.build(ctx, f.clientPort, int(segments)); err != nil {
		return nil, err
	}
	return f, nil
}
