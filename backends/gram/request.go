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

	"github.com/zorilla-grid/zorilla/backends/gram/gsi"
	"github.com/zorilla-grid/zorilla/gat"
)

// maxMessage is the size of GRAM's buffers, in bytes.
const maxMessage = 64000

// A kind of request says whom it goes to, and whether it delegates a proxy.
type kind int

const (
	pinging    kind = iota // gatekeeper
	submitting             // gatekeeper, with a proxy
	querying               // job manager
	renewing               // job manager, with a proxy
)

func (k kind) toGatekeeper() bool { return k <= submitting }

// A request is one message with its tries.
type request struct {
	kind          kind
	address, path string
	body          string
	proxy         *gsi.Credential // to log in with; nil means the user's current one

	sent      bool      // some try may have arrived
	delegated time.Time // when the proxy expires that the site got
}

// message makes the body of a request. Its last value is quoted.
func message(head, value string) string {
	return "protocol-version: 2\r\n" + head + `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value) + "\"\r\n\x00"
}

var (
	errGarbage = errors.New("the answer is not GRAM")
	errSilent  = errors.New("no answer")
)

// send makes a request. It repeats those to a job manager when their answer is lost: they are
// idempotent, and a commit cannot wait for the caller.
func (l *login) send(ctx context.Context, r *request) (_ reply, err error) {
	if l.life.Err() != nil {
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
	ctx, cancel := context.WithTimeoutCause(ctx, l.backend.timeout, fmt.Errorf("%w within %v", errSilent, l.backend.timeout))
	defer cancel()
	defer context.AfterFunc(l.life, cancel)()

	client := &retryablehttp.Client{
		HTTPClient: &http.Client{
			Transport:     transport{l, r},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		RetryMax: 3, RetryWaitMin: 100 * time.Millisecond, RetryWaitMax: time.Second, Backoff: retryablehttp.DefaultBackoff,
		CheckRetry: func(ctx context.Context, _ *http.Response, err error) (bool, error) {
			return err != nil && ctx.Err() == nil && r.sent && !r.kind.toGatekeeper(), nil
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
	if err := l.refusal(response.StatusCode); err != nil || r.kind == pinging {
		return reply{}, err
	}
	body, _ := io.ReadAll(response.Body) // it is in memory
	answer, err := parseReply(string(body))
	if err != nil {
		return reply{}, r.classify(err)
	}
	return answer, nil
}

// classify gives a failed exchange its class and cure.
func (r *request) classify(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	e := gat.Error{Class: gat.Transient, Err: err}
	switch known, ok := errors.AsType[*gat.Error](err); {
	case ok:
		e = *known
	case errors.Is(err, errRejected):
		e.Class, e.Hint = gat.Denied, "the site may not trust your authority, or its clock differs from this machine's"
	case errors.Is(err, errGarbage):
		e.Class, e.Hint = gat.Permanent, "check the host and the port"
	case errors.Is(err, errSilent) && r.sent && r.kind == submitting:
		// A job manager that cannot write its files hangs, and each new try would start another.
		e.Class, e.Hint = gat.Permanent, "the job manager does not start: "+fullDisk
	case !r.sent && !r.kind.toGatekeeper():
		e.Hint = "firewalls must let you reach the site's GLOBUS_TCP_PORT_RANGE too"
	}
	if !r.kind.toGatekeeper() {
		e.Err = fmt.Errorf("job manager at %s: %w", r.address, e.Err)
	}
	return &e
}

// refusal translates an HTTP status.
func (l *login) refusal(status int) error {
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
	failure    Code // of the request
	jobFailure Code
	exit       int // -1 if it is not told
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
		return r, fmt.Errorf("%w: %.60q", errGarbage, body)
	}
	return r, nil
}
