package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Timing of connections to hubs.
const (
	stableConnection = 10 * time.Second       // a connection that lasted this long resets the backoff
	connectTimeout   = 10 * time.Second       // timeout for connecting to a hub
	urgentTimeout    = time.Second            // timeout for dialling after the hub stopped responding
	urgentPause      = 300 * time.Millisecond // maximum delay between attempts after the hub stopped responding
	urgentPeriod     = 10 * time.Second       // how long urgentTimeout and urgentPause apply after the hub stopped responding
)

// isLauncherExit reports whether a dial error means that the node's only hub, a process on this machine, has
// exited permanently.
func (d *daemon) isLauncherExit(err error) bool {
	return d.boot.HangUp && (isRefused(err) || errors.Is(err, os.ErrNotExist))
}

// maintainConnection maintains a connection to one of the hubs until ctx ends. If the hub stops responding, it
// redials at short intervals. After a network interruption, TCP can remain silent for much longer than the
// interruption lasted, and other nodes would declare this node dead.
func (d *daemon) maintainConnection(ctx context.Context) {
	redial := backoff.Policy{First: 10 * time.Millisecond, Max: 10 * time.Second}
	wait := redial.First
	var urgent time.Time  // end of the period of fast retries
	var previous net.Conn // the previous connection, which may still be alive

	for ctx.Err() == nil {
		reached := false
		for hubs := slices.Clone(d.hubs.list()); len(hubs) > 0 && ctx.Err() == nil; {
			timeout := connectTimeout
			if time.Now().Before(urgent) {
				timeout = urgentTimeout
			}
			conn, address, closed, err := d.connectAny(ctx, hubs, timeout)
			if err != nil {
				if d.isLauncherExit(err) {
					d.abandon(wire.Reason{Code: wire.ReasonLauncherGone})
					return
				}
				d.log.Debug("cannot connect to any hub", "error", err)
				break
			}

			since := time.Now()
			reached = true
			select {
			case <-d.unresponsive: // a report from before this connection does not concern it
			default:
			}

			select {
			case err = <-closed:
			case <-d.unresponsive:
				err = errUnresponsive
				if previous != nil {
					previous.Close() // keep at most two connections
				}
				previous = conn
				urgent = time.Now().Add(urgentPeriod)
			case <-ctx.Done():
				return
			}

			if time.Since(since) > stableConnection {
				wait = redial.First
			}
			d.log.Info("connection to hub ended", "hub", address, "error", err)
			hubs = slices.DeleteFunc(hubs, func(h string) bool { return h == address })
		}

		if !reached {
			d.reloadHubs()
		}
		if time.Now().Before(urgent) {
			wait = min(wait, urgentPause)
		}
		backoff.Sleep(ctx, jitter(wait))
		wait = redial.Next(wait)
	}
}

// maintainHubLink keeps this hub connected to the public hub of another site until ctx ends. Unlike a hole punch, that
// works between login hosts, which open no other port, and without the launcher.
func (d *daemon) maintainHubLink(ctx context.Context, address string) {
	redial := backoff.Policy{First: 250 * time.Millisecond, Max: 30 * time.Second}
	for tries := 0; ctx.Err() == nil; tries++ {
		_, _, closed, err := d.connectAny(ctx, []string{address}, connectTimeout)
		if err == nil {
			since := time.Now()
			select {
			case err = <-closed:
			case <-ctx.Done():
				return
			}
			if time.Since(since) > stableConnection {
				tries = 0
			}
		}

		d.log.Debug("not connected to a public hub", "hub", address, "error", err)
		backoff.Sleep(ctx, jitter(redial.Delay(tries)))
	}
}

// reconnectIfUnresponsive makes maintainConnection open a new connection when the node's state machine
// reports that a peer has stopped responding.
func (d *daemon) reconnectIfUnresponsive(_ context.Context, fx core.Effects) {
	if len(fx.Unresponsive) == 0 {
		return
	}
	select {
	case d.unresponsive <- struct{}{}:
	default:
	}
}

// errUnresponsive is the reason for replacing a connection that is open but receives nothing.
var errUnresponsive = errors.New("the hub stopped responding")

// connectAny connects to the first hub that accepts a connection within dialTimeout. The channel gets a value when the
// connection ends. The handshake may take the rest of connectTimeout, because a stalled hub would later have to work
// through every abandoned attempt.
func (d *daemon) connectAny(ctx context.Context, hubs []string, dialTimeout time.Duration) (conn net.Conn, address string, closed <-chan error, err error) {
	ctx, stop := context.WithTimeout(ctx, connectTimeout)
	defer stop()
	dialing, stopDialing := context.WithTimeout(ctx, dialTimeout)
	defer stopDialing()

	var errs []error
	for hubs = slices.Clone(hubs); len(hubs) > 0; {
		c, err := dialFirst(dialing, hubs, d.dial)
		if err != nil {
			errs = append(errs, err)
			break
		}

		ended := make(chan error, 1)
		options := transport.Options{OnClose: func(err error) { ended <- err }}
		if c.kind == transport.Local { // the transport redials only TCP by itself
			options.More = func(ctx context.Context) (io.ReadWriteCloser, error) {
				conn, _, err := d.dial(ctx, c.address)
				return conn, err
			}
		}
		if _, err = d.ep.Connect(ctx, c.conn, c.kind, options); err == nil {
			return c.conn, c.address, ended, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", c.address, err))
		hubs = slices.DeleteFunc(hubs, func(h string) bool { return h == c.address })
	}
	return nil, "", nil, errors.Join(errs...)
}

// dial connects to a hub. A guest's limit on bandwidth applies to the whole connection. The transport opens no
// further connections beside such a connection, so no byte bypasses the limit.
func (d *daemon) dial(ctx context.Context, address string) (net.Conn, transport.CarrierKind, error) {
	conn, kind, err := dialAddress(ctx, d.system, address)
	if err != nil {
		return nil, 0, err
	}
	return d.bandwidth.Conn(conn), kind, nil
}

func dialAddress(ctx context.Context, sys system.Network, s string) (net.Conn, transport.CarrierKind, error) {
	network, address, err := boot.SplitAddress(s)
	if err != nil {
		return nil, 0, err
	}

	if network == boot.Public {
		network = "tcp"
	}
	kind := transport.TCP
	if network == "unix" {
		kind = transport.Local
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := sys.Dial(ctx, network, address)
	return conn, kind, err
}

// isRefused reports whether err means that no process listens on the socket.
func isRefused(err error) bool { return errno.Is(err, syscall.ECONNREFUSED) }
