package unicore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// maxQueues is the maximum number of queues that Describe returns.
const maxQueues = 256

const urlHint = "check the host, the port and the site's name in the URL"

// maxCommands is the number of commands that a login runs at a time on the login node.
const maxCommands = 16

// A login is a user's access to one UNICORE site. It runs commands and transfers files on the login node, and
// submits jobs to the scheduler. It ends when the connection to its [relay] breaks.
type login struct {
	*shell.Login
	line *line

	endpoint   endpoint
	credential credential
	client     *rest.Client
	version    string // the server's version

	mu    sync.Mutex
	ended map[gat.JobID]gat.JobStatus // the final status of jobs that this login has deleted
}

func (l *login) Head() gat.Login          { return l.Login }
func (l *login) How() string              { return strings.TrimPrefix(l.credential.name, "the ") }
func (l *login) PollEvery() time.Duration { return time.Minute }

func (l *login) Close() error {
	defer l.client.Close()
	return errors.Join(l.Login.Close(), l.line.remove())
}

// header returns the header of a request, with the user's credential.
func (l *login) header() (http.Header, error) {
	h := http.Header{"Accept": {"application/json"}, "Content-Type": {"application/json"}}
	if l.credential.authorization == nil {
		return h, nil
	}
	authorization, err := l.credential.authorization()
	h.Set("Authorization", authorization)
	return h, err
}

// do sends a request whose URL is relative to the API's base. It returns an error unless the status is 2xx.
func (l *login) do(ctx context.Context, r rest.Request) (*rest.Response, error) {
	header, err := l.header()
	if err != nil {
		return nil, err
	}
	maps.Copy(header, r.Header)
	r.URL = l.endpoint.base + r.URL
	r.Header = header
	response, err := l.client.Do(ctx, r)
	if err != nil {
		return nil, err
	}
	return response, l.statusError(response)
}

// statusError returns the error that a response reports, or nil.
func (l *login) statusError(r *rest.Response) error {
	message := errorMessage(r)
	err := r.Err(reason(message))
	if gat.ClassOf(err) == gat.Denied && message == "" {
		return &gat.Error{Class: gat.Denied, Err: fmt.Errorf("the server rejected %s (HTTP status %d)", l.credential.name, r.Status), Hint: l.credential.hint}
	}
	if e, ok := errors.AsType[*gat.Error](err); ok && strings.Contains(message, "instances of <JobManagement>") {
		e.Hint = "run zorilla gc, and delete your other old jobs at the server, because ended jobs count too"
	}
	return err
}

// errorMessage returns the server's explanation of an error, or "".
func errorMessage(r *rest.Response) string {
	var body struct{ ErrorMessage string }
	_ = json.Unmarshal(r.Body, &body) // many errors have no body
	return body.ErrorMessage
}

// get decodes the JSON resource at path into v.
func (l *login) get(ctx context.Context, path string, v any) error {
	response, err := l.do(ctx, rest.Request{Method: http.MethodGet, URL: path, Retry: true})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(response.Body, v); err != nil {
		return notUNICORE(err)
	}
	return nil
}

func notUNICORE(err error) error {
	return &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("the response is not from a UNICORE server: %w", err), Hint: urlHint}
}

// identify checks that the server knows the user. A successful request does not show that, because the server
// treats a client whose credential it ignores as an anonymous user without jobs.
func (l *login) identify(ctx context.Context) error {
	var about struct {
		Client struct{ Role struct{ Selected string } }
		Server struct{ Version string }
	}
	err := l.get(ctx, "", &about)
	if e, ok := errors.AsType[*gat.Error](err); ok && e.Class == gat.NotFound {
		e.Hint = urlHint
	}
	if err != nil {
		return err
	}

	l.version = rest.Text(about.Server.Version)
	switch role := about.Client.Role.Selected; role {
	case "":
		return notUNICORE(errors.New("it names no role"))
	case "anonymous", "banned":
		return &gat.Error{Class: gat.Denied, Err: fmt.Errorf("the server has no account for %s: your role there is %q", l.credential.name, role),
			Hint: "ask the site for an account, and which kinds of credential it accepts"}
	}
	return nil
}

// Describe implements [gat.Describer].
func (l *login) Describe(ctx context.Context) (gat.QueueInfo, error) {
	var factory struct{ Resources map[string]map[string]any }
	if err := l.get(ctx, "/factories/default_target_system_factory", &factory); err != nil {
		return gat.QueueInfo{}, err
	}

	info := gat.QueueInfo{Scheduler: "UNICORE", Version: l.version}
	names := slices.Sorted(maps.Keys(factory.Resources))
	for _, name := range names[:min(len(names), maxQueues)] {
		limits := factory.Resources[name]
		info.Queues = append(info.Queues, gat.QueueState{
			Name:        rest.Text(name),
			Default:     len(names) == 1, // the server does not report its default queue
			Usable:      true,
			MaxWalltime: time.Duration(upperLimit(limits["Runtime"], 32)) * time.Second,
			NodeCores:   int(upperLimit(limits["CPUsPerNode"], 16)),
			NodeGPUs:    int(upperLimit(limits["GPUsPerNode"], 16)),
			NodeMemory:  upperLimit(limits["MemoryPerNode"], 63),
		})
	}
	return info, nil
}

// upperLimit returns the end of a range such as "1-3600", or 0 if it is not a number of at most the given bits.
func upperLimit(value any, bits int) int64 {
	text, _ := value.(string)
	_, end, _ := strings.Cut(text, "-")
	n, err := strconv.ParseUint(end, 10, bits)
	if err != nil {
		return 0
	}
	return int64(n)
}

var (
	_ gat.Described = (*login)(nil)
	_ gat.Describer = (*login)(nil)
	_ gat.Finder    = (*login)(nil)
	_ gat.Headed    = (*login)(nil)
	_ gat.Paced     = (*login)(nil)
)
