package unicore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

const (
	// directoryTimeout is how long the server may take to create the directory of a job.
	directoryTimeout = time.Minute

	// schedulerTimeout is how long a submission waits for the scheduler to accept or reject the job.
	schedulerTimeout = 20 * time.Second

	// discardTimeout limits the removal of a job that is no longer wanted, which continues after its
	// operation was cancelled.
	discardTimeout = 10 * time.Second

	// scriptName is the file in a job's directory that the job runs.
	scriptName = "job.sh"
)

// startBackoff paces the queries for a job that was just started or deleted.
var startBackoff = backoff.Policy{First: 50 * time.Millisecond, Max: 2 * time.Second, Factor: 1.5}

// A description is a job in UNICORE's JSON format.
type description struct {
	Name          string   `json:",omitempty"`
	Tags          []string `json:",omitempty"`
	Type          string   `json:"Job type,omitempty"`
	Executable    string
	Umask         string
	Project       string            `json:",omitempty"`
	Resources     map[string]string `json:",omitempty"`
	ClientStageIn string            `json:"haveClientStageIn"`
}

// newDescription returns a job that waits to be started and then runs scriptName. Its name is also a tag,
// because the server can search only for tags.
func newDescription(name string) description {
	d := description{Name: name, Executable: "/bin/sh " + scriptName, Umask: "077", ClientStageIn: "true"}
	if name != "" {
		d.Tags = []string{name}
	}
	return d
}

// describe returns the description of one job of spec.
func describe(spec gat.JobSpec) (description, error) {
	d := newDescription(spec.Name)
	want := spec.Resources
	d.Project = want.Account
	d.Resources = map[string]string{"Nodes": "1"}
	numbers := map[string]int64{
		"CPUsPerNode":   int64(want.Cores),
		"GPUsPerNode":   int64(want.GPUs),
		"MemoryPerNode": want.Memory,
		"Runtime":       batch.Seconds(want.Walltime),
	}
	for name, n := range numbers {
		if n > 0 {
			d.Resources[name] = strconv.FormatInt(n, 10)
		}
	}
	for name, text := range map[string]string{"Queue": want.Queue, "NodeConstraints": want.Constraint} {
		if text != "" {
			d.Resources[name] = text
		}
	}
	if want.Exclusive {
		d.Resources["Exclusive"] = "true"
	}

	for _, resource := range want.Native {
		name, value, ok := strings.Cut(resource, "=")
		if !ok || !plainName.MatchString(name) {
			return d, hint.Errorf(fmt.Errorf("the native option %q is not a UNICORE resource", resource), "write NAME=VALUE, such as Reservation=course")
		}
		if _, set := d.Resources[name]; set {
			return d, fmt.Errorf("the native option %q sets a resource that is already set", resource)
		}
		d.Resources[name] = value
	}

	return d, nil
}

// dialect returns the dialect for the script of the job id. The script removes itself, because it may hold a
// secret. It reads the granted resources from Slurm, and assumes the requested ones with other schedulers.
func dialect(id gat.JobID) *batch.Dialect {
	return &batch.Dialect{
		Variables: batch.SlurmVariables.With(batch.SGEVariables).With(batch.PBSVariables),
		Env: func(*batch.Job) string {
			return "rm -f " + scriptName + "\nif [ -n \"$SLURM_JOB_ID\" ]; then\n" + slurm.Dialect().Env(&batch.Job{}) +
				"fi\nexport GAT_JOB=" + string(id) + "\n"
		},
	}
}

// Submit creates one UNICORE job for each job of spec. Even with an error it returns the ID of every job that
// may run, so the outcome is never uncertain.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	d, err := describe(spec)
	if err = cmp.Or(spec.Validate(), err); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	ids := make([]gat.JobID, max(1, spec.Count))
	err = each(ctx, len(ids), func(i int) error {
		id, _, err := l.launch(ctx, d, func(id gat.JobID) string { return dialect(id).Script(spec) })
		if err == nil {
			err = l.awaitScheduler(ctx, id)
		}
		if err == nil {
			ids[i] = id
		}
		return err
	})
	return slices.DeleteFunc(ids, func(id gat.JobID) bool { return id == "" }), err
}

// launch creates a job, uploads its script and starts it. It returns the job and the path of its files in the
// API. After an error, the job does not run.
func (l *login) launch(ctx context.Context, d description, script func(gat.JobID) string) (id gat.JobID, files string, err error) {
	if id, err = l.create(ctx, d); err != nil {
		return "", "", err
	}
	if files, err = l.upload(ctx, id, script(id)); err != nil {
		_ = l.discard(ctx, id) // the job never runs, and Find reports it
		return "", "", err
	}
	_, err = l.do(ctx, rest.Request{Method: http.MethodPost, URL: jobPath(id) + "/actions/start", Body: []byte("{}"), Retry: true})
	if err != nil && l.discard(ctx, id) == nil {
		return "", "", err
	}
	return id, files, nil // after a failed start the job may run, which a later query will show
}

// create creates a job that waits to be started. If the response is lost, it searches for the job.
func (l *login) create(ctx context.Context, d description) (gat.JobID, error) {
	unique := "gat-" + rand.Text()
	d.Tags = append(slices.Clone(d.Tags), unique)
	body, err := json.Marshal(d)
	if err != nil {
		return "", err
	}
	response, err := l.do(ctx, rest.Request{Method: http.MethodPost, URL: "/jobs", Body: body})
	if errors.Is(err, rest.ErrLost) {
		if ids, _ := l.tagged(ctx, unique); len(ids) == 1 {
			return ids[0], nil
		}
	}
	if err != nil {
		return "", err
	}
	id, err := lastElement(response.Header.Get("Location"))
	return gat.JobID(id), err
}

// upload writes a job's script, and returns the path of the job's files in the API.
func (l *login) upload(ctx context.Context, id gat.JobID, script string) (files string, err error) {
	directory, err := l.awaitDirectory(ctx, id)
	if err != nil {
		return "", err
	}
	files = directory + "/files/"
	_, err = l.do(ctx, rest.Request{
		Method: http.MethodPut,
		URL:    files + scriptName,
		Header: http.Header{"Content-Type": {"application/octet-stream"}},
		Body:   []byte(script),
		Retry:  true,
	})
	if e, ok := errors.AsType[*gat.Error](err); ok {
		e.Err = fmt.Errorf("upload the job's script: %w", e.Err)
	}
	return files, err
}

// awaitDirectory waits until a new job's directory exists, and returns its path in the API. The server creates the
// directory in the background, even after it reports the job as READY.
func (l *login) awaitDirectory(ctx context.Context, id gat.JobID) (string, error) {
	timeout := &gat.Error{Class: gat.Transient, Err: fmt.Errorf("the server did not create the job's directory within %v", directoryTimeout)}
	ctx, cancel := context.WithTimeoutCause(ctx, directoryTimeout, timeout)
	defer cancel()

	for wait := startBackoff.First; ; wait = startBackoff.Next(wait) {
		var p properties
		if err := l.get(ctx, jobPath(id), &p); err != nil {
			return "", err
		}
		if p.status(id).State.Final() {
			return "", l.rejection(ctx, p)
		}

		name, err := lastElement(p.Links.WorkingDirectory.Href)
		if err != nil {
			return "", err
		}
		var storage struct{ ResourceStatus string }
		if err := l.get(ctx, "/storages/"+name, &storage); err != nil || storage.ResourceStatus == "READY" {
			return "/storages/" + name, err
		}
		if !backoff.Sleep(ctx, wait) {
			return "", context.Cause(ctx)
		}
	}
}

// discard removes a job, even if ctx has ended.
func (l *login) discard(ctx context.Context, id gat.JobID) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	return l.remove(ctx, id)
}

// awaitScheduler returns an error if a job that was just started is rejected. The server checks the queue and
// the resources only then. If no verdict arrives in time, the job counts as submitted.
func (l *login) awaitScheduler(ctx context.Context, id gat.JobID) error {
	waiting, cancel := context.WithTimeout(ctx, schedulerTimeout)
	defer cancel()
	for wait := startBackoff.First; backoff.Sleep(waiting, wait); wait = startBackoff.Next(wait) {
		var p properties
		if l.get(waiting, jobPath(id), &p) != nil || p.submitted() {
			break
		}
		if p.status(id).State.Final() {
			_ = l.discard(ctx, id) // Find deletes the job if this fails
			return l.rejection(ctx, p)
		}
	}
	return nil
}

// rejection returns the error for a job that failed before it reached the scheduler's queue.
func (l *login) rejection(ctx context.Context, p properties) error {
	e := &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("UNICORE rejected the job: %s", reason(p.StatusMessage))}
	if !strings.Contains(p.StatusMessage, "Invalid resource request") {
		return e
	}
	e.Class = gat.Invalid
	e.Hint = "run zorilla sites check to see the site's queues and their limits"
	if strings.Contains(p.StatusMessage, "<Queue") {
		info, _ := l.Describe(ctx) // without the names, the hint above remains
		var names []string
		for _, q := range info.Queues {
			names = append(names, q.Name)
		}
		if len(names) > 0 {
			e.Hint = "choose one of the queues " + rest.Text(strings.Join(names, ", "))
			e.Key = "queue"
		}
	}
	return e
}

// Render implements [gat.Renderer].
func (*Backend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	e, err := parseURL(u)
	if err != nil {
		return gat.Rendering{}, err
	}
	d, err := describe(spec)
	if err != nil {
		return gat.Rendering{}, err
	}
	body, err := json.Marshal(d)
	return gat.Rendering{
		Script: dialect("JOB").ShortScript(spec),
		Submit: []string{http.MethodPost, e.base + "/jobs", string(body)},
		Status: []string{http.MethodGet, e.base + jobPath("JOB")},
		Cancel: []string{http.MethodDelete, e.base + jobPath("JOB")},
	}, err
}
