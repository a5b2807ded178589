package k8s

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A job's ID is the name of its group, a hyphen and a random suffix.
const (
	suffixLength   = 10
	maxGroupLength = 44 // leaves room for the suffixes in the 63 bytes of a pod's host name
)

var jobID = lazyregexp.New(`^(zorilla(?:[a-z0-9-]{0,36}[a-z0-9])?)-[a-z2-7]{10}$`)

// groupOf returns the label that all jobs of the given name share.
func groupOf(name string) string {
	name = strings.NewReplacer(".", "-", "_", "-").Replace(strings.ToLower(name))
	name = "zorilla-" + strings.TrimPrefix(name, "zorilla-")
	return strings.TrimRight(name[:min(len(name), maxGroupLength)], "-")
}

// groupOfID returns the group of a job, or "" if this package cannot have created the job.
func groupOfID(id gat.JobID) string {
	if match := jobID.FindStringSubmatch(string(id)); match != nil {
		return match[1]
	}
	return ""
}

func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	spec, err := complete(spec)
	if err != nil {
		return nil, err
	}
	script := dialect().Script(spec)
	if len(script) > maxScript {
		return nil, &gat.Error{Class: gat.Invalid, Err: fmt.Errorf("the job and its files have %d bytes, but a Secret holds at most %d", len(script), maxScript)}
	}

	var ids []gat.JobID
	for range max(1, spec.Count) {
		id := gat.JobID(groupOf(spec.Name) + "-" + strings.ToLower(rand.Text()[:suffixLength]))
		hasUser := !l.assignsUser.Load()
		if err := l.create(ctx, id, spec, script, hasUser); err != nil {
			return ids, err
		}
		ids = append(ids, id)
		l.mu.Lock()
		l.waiting[id] = time.Now()
		if hasUser {
			l.withUser[id] = submission{spec, script}
		}
		l.mu.Unlock()
	}
	return ids, nil
}

// create creates a Job and then its Secret, which the pod waits for. In this order the Secret always has an
// owner, so it cannot be left behind.
func (l *login) create(ctx context.Context, id gat.JobID, spec gat.JobSpec, script string, hasUser bool) error {
	manifest, err := l.jobManifest(id, spec, hasUser)
	if err != nil {
		return err
	}

	var created job
	err = l.call(ctx, http.MethodPost, l.path("jobs"), manifest, &created)
	if errors.Is(err, errExists) { // the response to the first attempt was lost
		err = l.call(ctx, http.MethodGet, l.path("jobs")+"/"+string(id), nil, &created)
	}
	if err == nil {
		err = l.call(ctx, http.MethodPost, l.path("secrets"), secretManifest(id, created.Metadata.UID, script), nil)
	}
	if err == nil || errors.Is(err, errExists) {
		return nil
	}

	// The Job may exist even after a rejection, because that may be the response to a repeated request.
	if l.delete(ctx, id, background) == nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.abandoned = append(l.abandoned, id)
	return &gat.Error{Class: gat.Transient, Err: fmt.Errorf("%w: %w", gat.ErrUnsure, err)}
}

// deleteAbandoned deletes the Jobs that failed submissions may have left.
func (l *login) deleteAbandoned(ctx context.Context) error {
	l.mu.Lock()
	ids := slices.Clone(l.abandoned)
	l.mu.Unlock()
	for _, id := range ids {
		if err := l.delete(ctx, id, background); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.abandoned = slices.DeleteFunc(l.abandoned, func(id gat.JobID) bool { return slices.Contains(ids, id) })
	return nil
}

func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	for _, id := range ids {
		if groupOfID(id) == "" {
			continue
		}
		l.replacing.Lock()
		l.takeSubmission(id)
		l.replacing.Unlock()
		if err := l.delete(ctx, id, foreground); err != nil {
			return err
		}
	}
	return nil
}

// The policies for deleting a Job. Without a policy, Kubernetes would leave the Job's pod running.
const (
	foreground = "Foreground" // the Job is listed until its pod is gone
	background = "Background" // the Job disappears at once
)

// delete deletes a Job with its pod and its Secret. A missing Job is not an error.
func (l *login) delete(ctx context.Context, id gat.JobID, policy string) error {
	err := l.call(ctx, http.MethodDelete, l.path("jobs")+"/"+string(id)+"?propagationPolicy="+policy, nil, nil)
	if gat.ClassOf(err) == gat.NotFound {
		return nil
	}
	return err
}
