package arc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// jobsPerRequest is the maximum number of jobs that one request names.
const jobsPerRequest = 200

// The CE's reason phrases for errors that have no status code of their own.
const (
	reasonUnknownUser = "User can't be assigned configuration" // status 403 in ARC 6, and 500 in ARC 7
	reasonTooManyJobs = "No more jobs allowed"
)

// idSyntax matches the job IDs of a CE. They are safe to use in a URL and in a script.
var idSyntax = lazyregexp.New(`^[A-Za-z0-9]{1,128}$`)

// A login is a user's access to one CE. It depends on no connection, so it never breaks.
type login struct {
	base       string
	credential *credential
	client     *rest.Client

	done      chan struct{}
	closeOnce sync.Once

	mu       sync.Mutex
	outcomes map[gat.JobID]gat.JobStatus // status to report for a job once the CE has removed it
	names    map[gat.JobID]string        // cache of job names for Find
}

func (l *login) Done() <-chan struct{}    { return l.done }
func (l *login) Err() error               { return nil }
func (l *login) How() string              { return l.credential.name }
func (l *login) PollEvery() time.Duration { return time.Minute }

func (l *login) Close() error {
	l.client.Close()
	l.closeOnce.Do(func() { close(l.done) })
	return nil
}

// send sends a request whose URL is relative to the API, and returns the body of a successful response.
func (l *login) send(ctx context.Context, r rest.Request, contentType string) ([]byte, error) {
	token, err := l.credential.bearer()
	if err != nil {
		return nil, err
	}

	r.URL = l.base + r.URL
	r.Header = http.Header{"Accept": {"application/xml"}}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}

	response, err := l.client.Do(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case response.Reason == reasonUnknownUser:
		return nil, denied(fmt.Errorf("the site does not accept your %s", l.credential.name),
			"ask the site to authorize you; if it requires a virtual organization, log in with voms-proxy-init --voms NAME or with that organization's token")
	case response.Reason == reasonTooManyJobs:
		return nil, &gat.Error{Class: gat.Transient, Err: errors.New("the site has reached its limit on the number of jobs"),
			Hint: "try again later, or request fewer pilots", Key: "pilots"}
	}
	return response.Body, response.Err(response.Reason)
}

// query is like send, but decodes the response into result.
func (l *login) query(ctx context.Context, r rest.Request, contentType string, result any) error {
	body, err := l.send(ctx, r, contentType)
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return err
	}
	if err := xml.Unmarshal(body, result); err != nil {
		return invalidResponse(err.Error())
	}
	return nil
}

func invalidResponse(detail string) error {
	return &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("invalid response from the site: %s", rest.Text(detail)),
		Hint: "check that the host and the port in the URL belong to an ARC CE"}
}

// A jobList is the response to any request for jobs.
type jobList struct {
	XMLName xml.Name   `xml:"jobs"`
	Jobs    []jobReply `xml:"job"`
}

// A jobReply is the part of a response for one job. The HTTP status is 201 even if the request failed for
// every job.
type jobReply struct {
	Code   int       `xml:"status-code"`
	Reason string    `xml:"reason"`
	ID     gat.JobID `xml:"id"`
	State  string    `xml:"state"`

	// The following fields are set only by the action "info". The CE updates them about once a minute.
	Name     string   `xml:"info_document>ComputingActivity>Name"`
	ExitCode string   `xml:"info_document>ComputingActivity>ExitCode"`
	Errors   []string `xml:"info_document>ComputingActivity>Error"`
}

// act applies an idempotent action to jobs, and returns the replies for the jobs that the CE knows.
func (l *login) act(ctx context.Context, action string, ids []gat.JobID) (map[gat.JobID]jobReply, error) {
	select {
	case <-l.done:
		return nil, gat.ErrClosed
	default:
	}

	ids = slices.DeleteFunc(slices.Clone(ids), func(id gat.JobID) bool { return !idSyntax.MatchString(string(id)) })
	replies := make(map[gat.JobID]jobReply)
	for batch := range slices.Chunk(ids, jobsPerRequest) {
		var list jobList
		request := rest.Request{Method: http.MethodPost, URL: "jobs?action=" + action, Body: encodeIDs(batch), Retry: true}
		if err := l.query(ctx, request, "application/json", &list); err != nil {
			return nil, err
		}

		for _, id := range batch {
			i := slices.IndexFunc(list.Jobs, func(r jobReply) bool { return r.ID == id })
			if i < 0 {
				return nil, invalidResponse(fmt.Sprintf("it omits job %s", id))
			}
			switch r := list.Jobs[i]; {
			case r.Code/100 == 2:
				replies[id] = r
			case r.Code != http.StatusNotFound:
				return nil, fmt.Errorf("%s job %s: status %d: %s", action, id, r.Code, rest.Text(r.Reason))
			}
		}
	}
	return replies, nil
}

func encodeIDs(ids []gat.JobID) []byte {
	var jobs []map[string]gat.JobID
	for _, id := range ids {
		jobs = append(jobs, map[string]gat.JobID{"id": id})
	}
	body, _ := json.Marshal(map[string]any{"job": jobs}) // cannot fail for strings
	return body
}

// Describe lists the queues in the CE's GLUE2 document.
func (l *login) Describe(ctx context.Context) (gat.QueueInfo, error) {
	var document struct {
		Service struct {
			Versions []string `xml:"ComputingEndpoint>ImplementationVersion"`
			Shares   []struct {
				MappingQueue string
				ServingState string
				MaxWallTime  string // seconds
				FreeSlots    string
			} `xml:"ComputingShare"`
		} `xml:"Domains>AdminDomain>Services>ComputingService"`
	}

	if err := l.query(ctx, rest.Request{Method: http.MethodGet, URL: "info"}, "", &document); err != nil {
		return gat.QueueInfo{}, err
	}

	info := gat.QueueInfo{Scheduler: "ARC", Version: rest.Text(cmp.Or(document.Service.Versions...))}

	// A queue has one general share, followed by one share for each virtual organization.
	seen := make(map[string]bool)
	for _, share := range document.Service.Shares {
		name := rest.Text(share.MappingQueue)
		if name == "" || seen[name] {
			continue
		}
		seen[name] = true
		info.Queues = append(info.Queues, gat.QueueState{
			Name:        name,
			MaxWalltime: time.Duration(count(share.MaxWallTime)) * time.Second,
			FreeSlots:   count(share.FreeSlots),
			State:       rest.Text(share.ServingState),
			Usable:      share.ServingState == "production",
		})
	}

	if len(info.Queues) == 1 {
		info.Queues[0].Default = true
	}
	return info, nil
}

// count parses a number from the CE. It returns 0 if the number is missing, negative or too large.
func count(text string) int {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0
	}
	return int(n)
}

var (
	_ gat.Described = (*login)(nil)
	_ gat.Describer = (*login)(nil)
	_ gat.Finder    = (*login)(nil)
	_ gat.Paced     = (*login)(nil)
)
