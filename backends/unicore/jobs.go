package unicore

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

const (
	maxRequests = 4                // concurrent requests of one operation
	maxEnded    = 4 * gat.MaxCount // final statuses that a login caches
	pageSize    = 200              // jobs in one page of a listing
	maxRemovals = 6                // repeated requests to delete a job that the server keeps
)

// properties are the fields of a job that the backend uses.
type properties struct {
	Status        string
	StatusMessage string
	ExitCode      string
	BatchSystemID string
	Links         struct{ WorkingDirectory struct{ Href string } } `json:"_links"`
}

// submitted reports whether the job has reached the scheduler.
func (p properties) submitted() bool {
	return (p.BatchSystemID != "" && p.BatchSystemID != "N/A") || p.ExitCode != ""
}

// status converts the properties of the job id.
func (p properties) status(id gat.JobID) gat.JobStatus {
	st := gat.JobStatus{ID: id, Exit: -1}
	switch p.Status {
	case "READY", "STAGINGIN", "QUEUED", "UNDEFINED":
		st.State = gat.Queued
	case "RUNNING", "STAGINGOUT":
		st.State = gat.Running
	case "SUCCESSFUL", "FAILED":
		if code, err := strconv.ParseUint(p.ExitCode, 10, 8); err == nil {
			st.Exit = int(code)
		}
		switch {
		case strings.HasPrefix(p.StatusMessage, "Job aborted"):
			st.State = gat.Cancelled
			st.Exit = -1
		case st.Exit > 0:
			st.State = gat.Failed // the message only repeats the exit status
		case p.Status == "FAILED":
			st.State = gat.Failed
			st.Reason = reason(p.StatusMessage)
		default:
			st.State = gat.Done
		}
	default:
		st.State = gat.Held
		st.Reason = fmt.Sprintf("unknown UNICORE status %.40q", p.Status)
	}
	return st
}

// reason returns a message from the server without the names of Java exceptions.
func reason(message string) string {
	const marker = "Exception: "
	if i := strings.LastIndex(message, marker); i >= 0 {
		message = message[i+len(marker):]
	}
	return rest.Text(message)
}

func jobPath(id gat.JobID) string { return "/jobs/" + string(id) }

// lastElement returns the identifier at the end of a URL from the server. The rest of the URL is ignored, so
// that credentials are sent only to the server that the user named.
func lastElement(link string) (string, error) {
	id := path.Base(link)
	if !plainName.MatchString(id) {
		return "", notUNICORE(fmt.Errorf("invalid link %.100q", link))
	}
	return id, nil
}

// each runs call for 0 to n-1, at most maxRequests at a time. After an error it starts no further calls.
func each(ctx context.Context, n int, call func(i int) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxRequests)
	for i := range n {
		group.Go(func() error {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			return call(i)
		})
	}
	return group.Wait()
}

// Status implements [gat.Jobs]. It deletes the jobs that have ended.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	all := make([]gat.JobStatus, len(ids))
	err := each(ctx, len(ids), func(i int) (err error) {
		all[i], err = l.status(ctx, ids[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func (l *login) status(ctx context.Context, id gat.JobID) (gat.JobStatus, error) {
	if !plainName.MatchString(string(id)) {
		return gat.JobStatus{ID: id, Exit: -1}, nil
	}
	var p properties
	err := l.get(ctx, jobPath(id), &p)
	if gat.ClassOf(err) == gat.NotFound {
		l.mu.Lock()
		defer l.mu.Unlock()
		return cmp.Or(l.ended[id], gat.JobStatus{ID: id, Exit: -1}), nil
	}
	st := p.status(id)
	if err != nil || !st.State.Final() {
		return st, err
	}
	return st, l.finish(ctx, st)
}

// finish caches the final status of a job, and deletes the job.
func (l *login) finish(ctx context.Context, st gat.JobStatus) error {
	l.mu.Lock()
	if len(l.ended) >= maxEnded {
		clear(l.ended)
	}
	l.ended[st.ID] = st
	l.mu.Unlock()
	return l.remove(ctx, st.ID)
}

// remove deletes a job and its directory. The server aborts the job if it still runs.
func (l *login) remove(ctx context.Context, id gat.JobID) error {
	_, err := l.do(ctx, rest.Request{Method: http.MethodDelete, URL: jobPath(id), Retry: true})
	if gat.ClassOf(err) == gat.NotFound {
		return nil
	}
	return err
}

// Cancel implements [gat.Jobs] by deleting the jobs. It tries every job, even after an error.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	errs := make([]error, len(ids))
	err := each(ctx, len(ids), func(i int) error {
		st, err := l.status(ctx, ids[i])
		if err == nil && live(st) {
			err = l.finish(ctx, gat.JobStatus{ID: st.ID, State: gat.Cancelled, Exit: -1})
		}
		errs[i] = err
		return nil
	})
	return cmp.Or(append(errs, err)...)
}

// live reports whether a job exists and has not ended.
func live(st gat.JobStatus) bool { return st.State != gat.Unknown && !st.State.Final() }

// Find implements [gat.Finder]. Like Status, it deletes the jobs that have ended. It fails if the server keeps one of
// those, because a cleanup takes an empty result as proof that nothing remains.
func (l *login) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	if name == "" {
		return nil, nil // an empty tag would select all of the user's jobs
	}
	ids, err := l.tagged(ctx, name)
	if err != nil {
		return nil, err
	}
	all, err := l.Status(ctx, ids...)
	if err != nil {
		return nil, err
	}

	err = each(ctx, len(all), func(i int) error {
		if !all[i].State.Final() {
			return nil
		}
		return l.confirmRemoval(ctx, all[i].ID)
	})
	return slices.DeleteFunc(all, func(st gat.JobStatus) bool { return !live(st) }), err
}

// confirmRemoval checks that a deleted job is gone, and otherwise deletes it again.
func (l *login) confirmRemoval(ctx context.Context, id gat.JobID) error {
	for tries := range maxRemovals {
		err := l.get(ctx, jobPath(id), new(properties))
		if gat.ClassOf(err) == gat.NotFound {
			return nil
		}
		if err := l.remove(ctx, id); err != nil {
			return err
		}
		if !backoff.Sleep(ctx, startBackoff.Delay(tries)) {
			return context.Cause(ctx)
		}
	}
	return &gat.Error{Class: gat.Transient, Err: fmt.Errorf("the server has not deleted job %s", id)}
}

// tagged returns at most [gat.MaxCount] of the user's jobs that have a tag.
func (l *login) tagged(ctx context.Context, tag string) (ids []gat.JobID, err error) {
	for len(ids) < gat.MaxCount {
		var page struct{ Jobs []string }
		if err := l.get(ctx, fmt.Sprintf("/jobs?tags=%s&offset=%d&num=%d", url.QueryEscape(tag), len(ids), pageSize), &page); err != nil {
			return nil, err
		}
		for _, link := range page.Jobs {
			id, err := lastElement(link)
			if err != nil {
				return nil, err
			}
			ids = append(ids, gat.JobID(id))
		}
		if len(page.Jobs) < pageSize {
			break
		}
	}
	return ids[:min(len(ids), gat.MaxCount)], nil
}
