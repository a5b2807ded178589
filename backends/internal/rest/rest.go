// Package rest is the HTTPS client of the backends whose middleware has a REST API.
//
// It bounds the time and size of every response, follows no redirect, and classifies errors for
// [gat.Site], which retries whole operations. The client itself repeats only requests that set
// [Request.Retry]. A request that creates a job must not set it.
package rest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	maxBody        = 16 << 20 // bytes in the body of a response
	maxHeader      = 64 << 10 // bytes in the header of a response
	maxText        = 400      // characters that [Text] returns
	maxConnections = 4
)

// ErrLost matches the error of a request that the server may have received, but did not answer.
var ErrLost = errors.New("the response was lost")

// Options configure a [Client]. The zero value is valid.
type Options struct {
	// Dial opens connections. If it is nil, the client connects directly or through the proxy in
	// HTTPS_PROXY.
	Dial gat.DialFunc

	// TLS has the trusted authorities and the client certificate. Nil means the system's authorities.
	TLS *tls.Config

	// TrustHint is the hint for a server whose certificate cannot be verified.
	TrustHint string

	// Timeout limits one call of [Client.Do], including its retries. The default is one minute.
	Timeout time.Duration
}

// A Client sends requests to one site. It is safe for concurrent use.
type Client struct {
	options Options
	http    *http.Client
	closed  atomic.Bool
}

// New returns a Client. It opens no connection.
func New(o Options) *Client {
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	transport := &http.Transport{
		DialContext:            o.Dial,
		TLSClientConfig:        o.TLS,
		TLSHandshakeTimeout:    o.Timeout,
		MaxConnsPerHost:        maxConnections,
		MaxIdleConnsPerHost:    maxConnections,
		IdleConnTimeout:        10 * time.Second, // shorter than the idle timeout of common servers
		MaxResponseHeaderBytes: maxHeader,
	}
	if o.Dial == nil {
		transport.DialContext = new(net.Dialer).DialContext
		transport.Proxy = http.ProxyFromEnvironment
	}
	// A redirect could send the user's credentials to another server.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Client{options: o, http: &http.Client{Transport: transport, CheckRedirect: noRedirect}}
}

// Close closes the idle connections. Later requests fail with [gat.ErrClosed].
func (c *Client) Close() {
	c.closed.Store(true)
	c.http.CloseIdleConnections()
}

// HTTP returns the underlying client, for requests that [Client.Do] cannot make, such as a WebSocket
// handshake. It has no timeout.
func (c *Client) HTTP() *http.Client { return c.http }

// A Request is one HTTP request.
type Request struct {
	Method string
	URL    string
	Header http.Header
	Body   []byte

	// Retry repeats the request up to three times if its response is lost. It is for idempotent steps
	// within a submission, which [gat.Site] cannot repeat.
	Retry bool
}

// A Response is a complete HTTP response.
type Response struct {
	Status int
	Reason string // the text that follows the status code
	Header http.Header
	Body   []byte
}

// Do sends a request and returns the response, whatever its status; see [Response.Err]. If the server may
// have received a request that failed, the error matches [ErrLost].
func (c *Client) Do(ctx context.Context, r Request) (*Response, error) {
	if c.closed.Load() {
		return nil, gat.ErrClosed
	}

	ctx, cancel := context.WithTimeoutCause(ctx, c.options.Timeout, fmt.Errorf("no response within %v", c.options.Timeout))
	defer cancel()

	var sent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	request, err := retryablehttp.NewRequestWithContext(ctx, r.Method, r.URL, r.Body)
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	maps.Copy(request.Header, r.Header)

	client := &retryablehttp.Client{
		HTTPClient:   c.http,
		RetryMax:     3,
		RetryWaitMin: 100 * time.Millisecond,
		RetryWaitMax: time.Second,
		Backoff:      retryablehttp.DefaultBackoff,
		ErrorHandler: retryablehttp.PassthroughErrorHandler,
		CheckRetry: func(ctx context.Context, _ *http.Response, err error) (bool, error) {
			return r.Retry && err != nil && sent.Load() && ctx.Err() == nil, nil
		},
	}

	response, err := client.Do(request)
	if err != nil {
		return nil, c.classify(cmp.Or(context.Cause(ctx), err), sent.Load())
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody+1))
	if err != nil {
		return nil, c.classify(cmp.Or(context.Cause(ctx), err), true)
	}
	if len(body) > maxBody {
		return nil, &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("%w: it is larger than %d MiB", ErrLost, maxBody>>20)}
	}

	_, reason, _ := strings.Cut(response.Status, " ")
	return &Response{Status: response.StatusCode, Reason: reason, Header: response.Header, Body: body}, nil
}

// classify adds a class and a hint to the error of a request that got no response.
func (c *Client) classify(err error, sent bool) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // gat.Site adds the URL
	}

	if _, ok := errors.AsType[*gat.Error](err); ok && !sent {
		return err // from Options.Dial or a callback in Options.TLS
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &gat.Error{Class: gat.Denied, Err: err, Hint: c.options.TrustHint}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		return &gat.Error{Class: gat.Permanent, Err: err, Hint: "check the host and the port in the URL"}
	}
	// Package tls reports an alert from the server in this form.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return &gat.Error{Class: gat.Denied, Err: err, Hint: "ask the site whether it accepts your certificate"}
	}

	if sent {
		err = fmt.Errorf("%w: %w", ErrLost, err)
	}
	return &gat.Error{Class: gat.Transient, Err: err}
}

// Err returns nil if the status is 2xx, and otherwise a [gat.Error] whose class follows from the status.
// The message includes detail, the server's explanation, which may be empty.
func (r *Response) Err(detail string) error {
	if r.Status/100 == 2 {
		return nil
	}
	message := strings.TrimSpace(fmt.Sprintf("HTTP status %d %s", r.Status, http.StatusText(r.Status)))
	if text := Text(detail); text != "" {
		message += ": " + text
	}
	e := &gat.Error{Class: gat.Permanent, Err: errors.New(message)}
	switch r.Status {
	case http.StatusUnauthorized, http.StatusForbidden:
		e.Class = gat.Denied
	case http.StatusNotFound:
		e.Class = gat.NotFound
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		e.Class = gat.Transient
	}
	return e
}

// Text returns a server's text as one short line without control characters, so that it is safe to print.
func Text(s string) string {
	words := strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.*s", maxText, strings.Join(words, " "))
}
