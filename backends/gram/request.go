package gram

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// maxMessage is the size of GRAM's buffers, in bytes.
const maxMessage = 64000

// A kind specifies a request's recipient, and whether the request delegates a proxy.
type kind int

const (
	pinging    kind = iota // to the gatekeeper
	submitting             // to the gatekeeper; delegates a proxy certificate
	querying               // to a job manager
	renewing               // to a job manager; delegates a proxy certificate
)

func (k kind) toGatekeeper() bool { return k <= submitting }

// A request is one message and the state of the attempts to send it.
type request struct {
	kind          kind
	address, path string
	body          string
	proxy         *gsi.Credential // credential to log in with; nil means the user's current proxy

	sent      bool      // at least one attempt may have reached the site
	delegated time.Time // expiry of the proxy that was delegated to the site
}

// message returns the body of a request: head, followed by value in quotes.
func message(head, value string) string {
	return "protocol-version: 2\r\n" + head + `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value) + "\"\r\n\x00"
}

var (
	errNotGRAM = errors.New("the server's response is not valid GRAM")
	errTimeout = errors.New("the server did not respond")
)

// send sends a request and returns the reply. Requests to a job manager are retried if the reply is lost,
// because they are idempotent and a commit cannot wait for the caller's retry.
func (l *login) send(ctx context.Context, r *request) (_ reply, err error) {
	if l.ctx.Err() != nil {
		return reply{}, gat.ErrClosed
	}

	if r.proxy == nil {
		if r.proxy, err = l.user.Proxy(l.backend.now()); err != nil {
			return reply{}, err
		}
	}

	if err := acquire(ctx, l.slots); err != nil {
		return reply{}, err
	}
	defer func() { <-l.slots }()
	ctx, cancel := context.WithTimeoutCause(ctx, l.backend.timeout, fmt.Errorf("%w within %v", errTimeout, l.backend.timeout))
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()

	client := &retryablehttp.Client{
		HTTPClient: &http.Client{
			Transport:     transport{l, r},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		RetryMax: 3, RetryWaitMin: 100 * time.Millisecond, RetryWaitMax: time.Second, Backoff: retryablehttp.DefaultBackoff,
		CheckRetry: func(ctx context.Context, _ *http.Response, err error) (bool, error) {
			repeatable := r.sent && !r.kind.toGatekeeper()
			return err != nil && ctx.Err() == nil && repeatable, nil
		},
		ErrorHandler: retryablehttp.PassthroughErrorHandler,
	}

	post, err := retryablehttp.NewRequestWithContext(ctx, http.MethodPost, "https://"+r.address, []byte(r.body))
	if err != nil {
		return reply{}, err
	}

	response, err := client.Do(post)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return reply{}, r.classify(err)
	}
	defer response.Body.Close()

	if err := l.statusError(response.StatusCode); err != nil || r.kind == pinging {
		return reply{}, err
	}

	body, _ := io.ReadAll(response.Body) // the body is already in memory
	answer, err := parseReply(string(body))
	if err != nil {
		return reply{}, r.classify(err)
	}
	return answer, nil
}

// classify adds a class and a hint to the error of a failed request.
func (r *request) classify(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}

	e := gat.Error{Class: gat.Transient, Err: err}
	switch known, ok := errors.AsType[*gat.Error](err); {
	case ok:
		e = *known
	case errors.Is(err, errRejected):
		e.Hint = "check this machine's clock with `" + usershell.Current().PrintTime() + "`, and ask the site whether it trusts your certificate authority"
		e.Class = gat.Denied
	case errors.Is(err, errNotGRAM):
		e.Class = gat.Permanent
		e.Hint = "check the host and the port in the URL"
	case errors.Is(err, errTimeout) && r.sent && r.kind == submitting:
		// A job manager that cannot write its files hangs, and each retry would start another one.
		e.Class = gat.Permanent
		e.Hint = diskFullHint
		e.Err = fmt.Errorf("the job manager did not start: %w", err)
	case !r.sent && !r.kind.toGatekeeper():
		e.Hint = "ask the site to open the ports of its GLOBUS_TCP_PORT_RANGE in its firewalls"
	}

	if !r.kind.toGatekeeper() {
		e.Err = fmt.Errorf("job manager at %s: %w", r.address, e.Err)
	}
	return &e
}

// statusError returns the error for an HTTP status, or nil for 200.
func (l *login) statusError(status int) error {
	switch status {
	case http.StatusOK:
		return nil
	case http.StatusForbidden:
		return &gat.Error{Class: gat.Denied, Err: codeNotAuthorized, Hint: fmt.Sprintf("ask the site to add %q to its grid-mapfile", gsi.Subject(l.owner))}
	case http.StatusNotFound:
		return codeNoService.explain(l.service.name)
	}
	return codeNoManager.explain(fmt.Sprintf("HTTP status %d", status))
}

// A reply is the answer of a gatekeeper or a job manager.
type reply struct {
	status     int  // a gatekeeper's code, or the state of a job
	failure    Code // error code of the request itself
	jobFailure Code
	exit       int // exit status; -1 if not reported
	contact    string
	detail     string
}

func parseReply(body string) (reply, error) {
	fields := make(map[string]string)
	for line := range strings.Lines(body) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.Trim(value, " \r\n\x00")
		if text, err := strconv.Unquote(value); err == nil {
			value = text
		}
		fields[name] = value
	}

	number := func(name string, absent int) int {
		if n, err := strconv.ParseUint(fields[name], 10, 16); err == nil {
			return int(n)
		}
		return absent
	}

	r := reply{number("status", -1), Code(number("failure-code", 0)), Code(number("job-failure-code", 0)), number("exit-code", -1),
		fields["job-manager-url"], fields["gt3-failure-message"]}
	if fields["protocol-version"] != "2" || r.status < 0 {
		return r, fmt.Errorf("%w: %.60q", errNotGRAM, body)
	}
	return r, nil
}
