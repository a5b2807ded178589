package k8s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

// The range of the interval between polls; see [login.PollEvery].
const (
	minPoll = 2 * time.Second
	maxPoll = time.Minute
)

// Limits of a listing.
const (
	pageSize = 250
	maxItems = 2 * gat.MaxCount
	maxPages = 1000 // a page may have fewer items than requested, or none
)

// A login is a user's access to one namespace. It holds no connection, so it never breaks.
type login struct {
	address
	server      string
	credentials *credentials
	client      *rest.Client

	life   context.Context // cancelled by Close
	cancel context.CancelFunc

	assignsUser atomic.Bool // the cluster chooses the user ID of pods; see [login.omitUser]
	replacing   sync.Mutex  // held while a Job is replaced, so that no cancellation is lost

	mu        sync.Mutex
	withUser  map[gat.JobID]submission    // the jobs whose user ID the cluster may still refuse
	seen      map[gat.JobID]gat.JobStatus // the last result of Status for each job
	waiting   map[gat.JobID]time.Time     // when each job that has not started yet was submitted
	abandoned []gat.JobID                 // Jobs that may exist without their Secret, and so cannot start
}

func (l *login) Done() <-chan struct{} { return l.life.Done() }
func (l *login) Err() error            { return nil }
func (l *login) How() string {
	return fmt.Sprintf("user %q of the kubeconfig", l.credentials.user.name)
}

// PollEvery returns a minute, unless a job that was submitted in the last two minutes has not started yet.
// Then it returns half the age of that job, because the caller can connect to a job only after it has seen
// it run.
func (l *login) PollEvery() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	every := maxPoll
	for _, submitted := range l.waiting {
		every = min(every, time.Since(submitted)/2)
	}
	return max(every, minPoll)
}

func (l *login) Close() error {
	l.cancel()
	l.client.Close()
	return nil
}

// path returns the path of a collection in the namespace, such as "pods".
func (a address) path(collection string) string {
	if collection == "jobs" {
		return "/apis/batch/v1/namespaces/" + a.namespace + "/jobs"
	}
	return "/api/v1/namespaces/" + a.namespace + "/" + collection
}

// An object is a JSON object in a request.
type object = map[string]any

func encode(o object) []byte {
	data, _ := json.Marshal(o) // an object contains only strings, numbers and their collections
	return data
}

// errExpired is the error of a request for a page of a listing that the server no longer has.
var errExpired = errors.New("the listing has expired")

// errExists matches the error of a request that creates an object whose name is in use.
var errExists = errors.New("the object already exists")

// call sends a request with an optional body, and decodes the response into result unless that is nil. If
// the server rejects the credential, call loads it again and repeats the request once.
//
// A request whose response is lost is repeated too. That is safe because the client names all objects.
func (l *login) call(ctx context.Context, method, path string, body object, result any) error {
	request := rest.Request{
		Method: method,
		URL:    l.server + path,
		Header: http.Header{"Accept": {"application/json"}, "Content-Type": {"application/json"}},
		Retry:  true,
	}
	if body != nil {
		request.Body = encode(body)
	}

	var response *rest.Response
	var used *credential
	for range 2 {
		var err error
		if used, err = l.credentials.authorize(ctx, request.Header, used); err != nil {
			return err
		}
		if response, err = l.client.Do(ctx, request); err != nil {
			return err
		}
		if response.Status != http.StatusUnauthorized {
			break
		}
	}

	if err := responseError(response); err != nil || result == nil {
		return err
	}
	if err := json.Unmarshal(response.Body, result); err != nil {
		return &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("invalid response from the API server: %s", rest.Text(err.Error()))}
	}
	return nil
}

// responseError returns nil if a response reports success, and otherwise a classified error.
func responseError(r *rest.Response) error {
	if r.Status/100 == 2 {
		return nil
	}
	var status struct{ Message string }
	_ = json.Unmarshal(r.Body, &status) // the response of a proxy has no message
	switch {
	case r.Status == http.StatusUnauthorized:
		return &gat.Error{Class: gat.Denied, Err: errors.New("the API server rejected the credential, which may have expired"), Hint: loginHint}
	case r.Status == http.StatusConflict:
		return &gat.Error{Class: gat.Transient, Err: errExists}
	case r.Status == http.StatusGone:
		return &gat.Error{Class: gat.Transient, Err: errExpired}
	case r.Status == http.StatusUnprocessableEntity:
		return &gat.Error{Class: gat.Invalid, Err: r.Err(status.Message)}
	case r.Status == http.StatusInternalServerError, strings.Contains(status.Message, "exceeded quota"):
		return &gat.Error{Class: gat.Transient, Err: r.Err(status.Message)}
	}
	return r.Err(status.Message)
}

// list returns the objects in a collection that match a query. If the listing expires, it starts again once.
func list[T any](ctx context.Context, l *login, collection string, query url.Values) ([]T, error) {
	all, err := listPages[T](ctx, l, collection, query)
	if errors.Is(err, errExpired) {
		return listPages[T](ctx, l, collection, query)
	}
	return all, err
}

func listPages[T any](ctx context.Context, l *login, collection string, query url.Values) ([]T, error) {
	query = maps.Clone(query)
	query.Set("limit", fmt.Sprint(pageSize))
	var all []T
	for range maxPages {
		var page struct {
			Metadata struct{ Continue string }
			Items    []T
		}
		if err := l.call(ctx, http.MethodGet, l.path(collection)+"?"+query.Encode(), nil, &page); err != nil {
			return nil, err
		}
		all = append(all, page.Items...) // the server may ignore the limit
		if len(all) > maxItems {
			break
		}
		if page.Metadata.Continue == "" {
			return all, nil
		}
		query.Set("continue", page.Metadata.Continue)
	}
	return nil, &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("the list of the namespace's %s has more than %d items or %d pages", collection, maxItems, maxPages)}
}

// checkAccess returns an error unless the namespace exists, and the user may create everything that a job needs.
func (l *login) checkAccess(ctx context.Context) error {
	for _, need := range []struct{ group, resource string }{{"batch", "jobs"}, {"", "secrets"}, {"", "pods/exec"}} {
		resource, subresource, _ := strings.Cut(need.resource, "/")
		attributes := object{
			"namespace":   l.namespace,
			"verb":        "create",
			"group":       need.group,
			"resource":    resource,
			"subresource": subresource,
		}

		var review struct{ Status struct{ Allowed bool } }
		const path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
		if err := l.call(ctx, http.MethodPost, path, object{"spec": object{"resourceAttributes": attributes}}, &review); err != nil {
			return err
		}
		if !review.Status.Allowed {
			return &gat.Error{
				Class: gat.Denied,
				Err:   fmt.Errorf("you may not create %s in the namespace %s", need.resource, l.namespace),
				Hint:  "check the namespace in the URL, or ask the administrator for the role edit in it",
			}
		}
	}

	// An administrator has every permission even in a missing namespace. Other users may be unable to read theirs.
	if err := l.call(ctx, http.MethodGet, "/api/v1/namespaces/"+l.namespace, nil, nil); gat.ClassOf(err) == gat.NotFound {
		return &gat.Error{
			Class: gat.Permanent,
			Err:   fmt.Errorf("the namespace %s does not exist", l.namespace),
			Hint:  "check the namespace in the URL; kubectl get namespaces lists them",
		}
	}
	return nil
}

// Describe returns the server's version, and the namespace's quotas as notes.
func (l *login) Describe(ctx context.Context) (gat.QueueInfo, error) {
	var version struct{ GitVersion string }
	if err := l.call(ctx, http.MethodGet, "/version", nil, &version); err != nil {
		return gat.QueueInfo{}, err
	}
	info := gat.QueueInfo{Scheduler: "Kubernetes", Version: rest.Text(version.GitVersion)}
	type quota struct {
		Metadata metadata
		Status   struct{ Hard, Used map[string]string }
	}
	quotas, _ := list[quota](ctx, l, "resourcequotas", url.Values{}) // the user may not be allowed to list them
	for _, q := range quotas[:min(len(quotas), 8)] {
		var parts []string
		for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
			parts = append(parts, fmt.Sprintf("%s %s of %s", name, q.Status.Used[name], q.Status.Hard[name]))
		}
		info.Notes = append(info.Notes, rest.Text("in use under the quota "+q.Metadata.Name+": "+strings.Join(parts, ", ")))
	}
	return info, nil
}

var (
	_ gat.Described = (*login)(nil)
	_ gat.Describer = (*login)(nil)
	_ gat.Finder    = (*login)(nil)
	_ gat.Insider   = (*login)(nil)
	_ gat.Paced     = (*login)(nil)
)
