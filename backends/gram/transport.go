package gram

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"
)

const dialTimeout = 15 * time.Second

var (
	errRejected     = errors.New("the gatekeeper rejected your proxy certificate")
	errResponseLost = errors.New("cannot read the server's response")
)

// transport sends a request over its own connection. The transport of package http cannot be used, because
// GRAM exchanges proxies before and after the request and accepts headers in only one order.
type transport struct {
	*login
	*request
}

// A stream is a connection from which only a limited number of bytes can be read.
type stream struct {
	*bufio.Reader
	io.Writer
}

func (t transport) RoundTrip(post *http.Request) (*http.Response, error) {
	defer post.Body.Close()
	ctx := post.Context()
	raw, err := t.connect(ctx, post.URL.Port())
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { raw.Close() })()

	conn := tls.Client(raw, t.config())
	defer conn.Close()
	s := stream{bufio.NewReader(io.LimitReader(conn, 2*maxMessage)), conn}

	if t.kind.toGatekeeper() {
		err = t.handshake(conn, s)
	} else {
		err = conn.Handshake()
	}
	if err != nil {
		return nil, err
	}

	t.sent = true
	_, err = fmt.Fprintf(s, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/x-globus-gram\r\nContent-Length: %d\r\n\r\n%s",
		t.path, post.URL.Hostname(), len(t.body), t.body)
	if err == nil && t.kind == renewing {
		err = t.delegateRenewal(s, post)
	}
	if err != nil {
		return nil, err
	}

	return readResponse(s, post)
}

func (t transport) connect(ctx context.Context, port string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := t.dial(ctx, "tcp", t.address)
	if _, unknown := errors.AsType[*net.DNSError](err); unknown && !t.kind.toGatekeeper() {
		// Try the gatekeeper's host name, because a job manager's host name may resolve only inside its
		// site.
		return t.dial(ctx, "tcp", net.JoinHostPort(t.service.host, port))
	}
	return conn, err
}

func (t transport) config() *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS12,
		DynamicRecordSizingDisabled: true, // Globus requires a certificate to arrive in a single TLS record
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return t.proxy.TLS(), nil },

		// Package tls supports neither proxy certificates nor signing policies, so VerifyConnection
		// verifies the peer instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(c tls.ConnectionState) error {
			if t.kind.toGatekeeper() {
				return t.trust.VerifyHost(c.PeerCertificates, t.service.host, t.backend.now())
			}
			return t.trust.VerifySame(c.PeerCertificates, t.owner, t.backend.now())
		},
	}
}

// handshake performs the handshake and the delegation exchange that a gatekeeper expects before a request.
func (t transport) handshake(conn *tls.Conn, s stream) error {
	err := conn.Handshake()
	if err == nil && conn.ConnectionState().Version >= tls.VersionTLS13 {
		// The gatekeeper sends a zero byte when it has accepted the client's certificate.
		var b byte
		if b, err = s.ReadByte(); b != 0 {
			return errNotGRAM
		}
	}

	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return fmt.Errorf("%w: %w", errRejected, e.Err)
	} else if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return errNotGRAM
	} else if err != nil {
		return fmt.Errorf("TLS handshake: %w", err)
	}

	if t.kind == submitting {
		return t.delegate(s)
	}
	_, err = io.WriteString(s, "0")
	return err
}

// delegate sends a proxy to a gatekeeper, which already has the chain from the handshake.
func (t transport) delegate(s stream) error {
	if _, err := io.WriteString(s, "D"); err != nil {
		return err
	}
	head, err := s.Peek(4)
	if err != nil {
		return fmt.Errorf("delegate a proxy: %w", err)
	}
	if head[0] != 0x30 || head[1] != 0x82 { // DER: a sequence with two bytes of length
		return errNotGRAM
	}
	proxy, err := t.sign(s, 4+uint32(binary.BigEndian.Uint16(head[2:])))
	if err == nil {
		_, err = s.Write(proxy)
	}
	return err
}

// delegateRenewal sends a proxy and its chain to a job manager, between two responses. In this exchange each
// part is prefixed with its length.
func (t transport) delegateRenewal(s stream, post *http.Request) error {
	ready, err := readResponse(s, post)
	if err != nil {
		return err
	}
	ready.Body.Close()
	s.Discard(s.Buffered()) //nolint:errcheck // a zero may follow the body

	write := func(part []byte) error {
		_, err := s.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(part))), part...))
		return err
	}
	if err := write([]byte("D")); err != nil {
		return err
	}

	var size uint32
	if err := binary.Read(s, binary.BigEndian, &size); err != nil {
		return err
	}
	proxy, err := t.sign(s, size)
	if err != nil {
		return err
	}
	return write(slices.Concat(proxy, slices.Concat(t.proxy.TLS().Certificate...)))
}

// sign reads a certificate request and returns a limited proxy for it.
func (t transport) sign(s stream, size uint32) ([]byte, error) {
	if size > maxMessage {
		return nil, errNotGRAM
	}
	request := make([]byte, size)
	if _, err := io.ReadFull(s, request); err != nil {
		return nil, err
	}
	proxy, err := t.proxy.Delegate(request, t.backend.now())
	if err != nil {
		return nil, err
	}
	t.delegated = proxy.NotAfter
	return proxy.Raw, nil
}

// readResponse reads a whole response into memory.
func readResponse(s stream, post *http.Request) (*http.Response, error) {
	lost := func(err error) error { return fmt.Errorf("%w: %.100q", errResponseLost, err.Error()) }
	if start, err := s.Peek(len("HTTP/")); err != nil {
		return nil, lost(err)
	} else if string(start) != "HTTP/" {
		return nil, errNotGRAM
	}
	response, err := http.ReadResponse(s.Reader, post)
	if err != nil {
		return nil, lost(err)
	}
	var body []byte
	if response.StatusCode == http.StatusOK {
		if body, err = io.ReadAll(response.Body); err != nil {
			return nil, lost(err)
		}
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}
