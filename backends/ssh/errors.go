package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
)

// errTimeout is the error for a step that exceeded its timeout. The wrapping error names the step.
var errTimeout = errors.New("timed out")

// problem gives err a class and a hint, which may be empty.
func problem(class gat.Class, hint string, err error) error { return shell.Problem(class, hint, err) }

// classified makes err the [gat.Error] of an operation.
func classified(op gat.Op, url string, err error) error { return shell.Classified(op, url, err) }

// broken reports whether err indicates a lost connection.
func broken(err error) bool { return shell.Broken(err) }

// printable makes untrusted text safe to display.
func printable(s string) string { return shell.Printable(s) }

// dialError classifies the error of a failed connection to e.
func dialError(ctx context.Context, e endpoint, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("connect to %s: %w", e.addr(), context.Cause(ctx))
	}

	at := "connect to " + e.addr()
	port := fmt.Sprintf("check that an SSH server is running on port %s of the host", e.port)

	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		if dns.IsNotFound {
			return problem(gat.NotFound, "check the spelling of the host name",
				rewordedError{fmt.Sprintf("%s: the host name %s does not resolve", at, e.host), err})
		}
		return problem(gat.Transient, "check this machine's network connection and DNS server", fmt.Errorf("%s: %w", at, err))
	}
	if open, ok := errors.AsType[*gossh.OpenChannelError](err); ok {
		return forwardError(e, open)
	}

	timeout := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		timeout = true
	}
	switch {
	case errno.Is(err, syscall.ECONNREFUSED):
		return problem(gat.Transient, port, rewordedError{at + ": connection refused", err})
	case errno.Is(err, syscall.EHOSTUNREACH, syscall.ENETUNREACH):
		return problem(gat.Transient, "check this machine's network connection and VPN", rewordedError{at + ": no route to the host", err})
	case timeout:
		return problem(gat.Transient, "check that the host is up and that no firewall blocks port "+e.port, fmt.Errorf("%s: %w: %w", at, errTimeout, err))
	}
	return problem(gat.Transient, "", fmt.Errorf("%s: %w", at, err))
}

// rewordedError is an error whose message replaces that of its cause, because it already contains the same
// information.
type rewordedError struct {
	text  string
	cause error
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.cause }

// forwardError classifies a server's refusal to forward a connection to e.
func forwardError(e endpoint, err *gossh.OpenChannelError) error {
	msg := strings.ToLower(err.Message)
	at := "connect to " + e.addr()
	switch {
	case err.Reason == gossh.Prohibited || err.Reason == gossh.UnknownChannelType:
		return problem(gat.Denied, "ask the jump host's administrator to allow forwarding (AllowTcpForwarding and PermitOpen in sshd_config)",
			fmt.Errorf("%s: %w: %w", at, gat.ErrForwarding, err))
	case strings.Contains(msg, "not known") || strings.Contains(msg, "no address") || strings.Contains(msg, "resolve"):
		return problem(gat.NotFound, "use a host name that the jump host can resolve",
			fmt.Errorf("the jump host cannot resolve the host name %s: %w", e.host, err))
	case strings.Contains(msg, "name resolution"):
		return problem(gat.Transient, "use the host's IP address, or try again when the jump host's DNS server responds",
			fmt.Errorf("the jump host cannot resolve the host name %s: %w", e.host, err))
	case strings.Contains(msg, "refused"):
		return problem(gat.Transient, fmt.Sprintf("check that an SSH server is running on port %s of the host", e.port),
			fmt.Errorf("%s: connection refused: %w", at, err))
	}
	return problem(gat.Transient, "", fmt.Errorf("%s: %w", at, err))
}

// handshakeError classifies a failure of the greeting or the key exchange on an open connection.
func handshakeError(ctx context.Context, h *hop, timedOut bool, err error) error {
	at := "SSH handshake with " + h.addr()
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", at, context.Cause(ctx))
	}
	if timedOut {
		return problem(gat.Transient, "check that an SSH server is running on this port, or try again later if the host is overloaded",
			fmt.Errorf("%s: the server accepted the connection, but did not complete the handshake: %w", at, errTimeout))
	}
	if neg, ok := errors.AsType[*gossh.AlgorithmNegotiationError](err); ok {
		return problem(gat.Permanent, algorithmHint(h.written.host, neg), fmt.Errorf("%s: %w", at, err))
	}

	msg := err.Error()
	switch {
	case strings.Contains(msg, "overflow reading version string"), strings.Contains(msg, "invalid characters in version"),
		strings.Contains(msg, "first packet should be msgKexInit"), strings.Contains(msg, "max packet length"), strings.Contains(msg, "invalid packet length"):
		return problem(gat.Permanent, fmt.Sprintf("check that %s is the host's SSH port", h.port), fmt.Errorf("%s: the response is not from an SSH server: %w", at, err))
	case errors.Is(err, io.EOF), errno.Is(err, syscall.ECONNRESET), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.ErrClosedPipe):
		return problem(gat.Transient, "try again later, or ask the host's administrator whether the server limits connections (MaxStartups) or blocks your address", fmt.Errorf("%s: %w: %w", at, shell.ErrDropped, err))
	}
	return problem(gat.Transient, "", fmt.Errorf("%s: %w", at, err))
}
