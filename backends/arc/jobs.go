package arc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// maxOutcomes is the maximum number of removed jobs whose status a login caches.
const maxOutcomes = 4 * gat.MaxCount

// Submit creates one ARC job for each job of spec. Even with an error it returns the ID of every job that
// may run, so the outcome is never uncertain.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	description, err := describe(spec)
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}

	var ids []gat.JobID
	for range max(1, spec.Count) {
		id, err := l.create(ctx, description)
		if err != nil {
			return ids, err
		}

		commit := rest.Request{
			Method: http.MethodPut,
			URL:    "jobs/" + string(id) + "/session/" + scriptName,
			Body:   []byte(dialect(id).Script(spec)),
			Retry:  true,
		}
		// If the response is lost, the job may run. A later status query will show that.
		if _, err := l.send(ctx, commit, "application/octet-stream"); err != nil && !errors.Is(err, rest.ErrLost) {
			_ = l.Cancel(ctx, id) // without its script the job cannot run, and the CE ends it after ten minutes
			return ids, fmt.Errorf("upload the job's script: %w", err)
		}

		ids = append(ids, id)
	}
	return ids, nil
}

// create creates a job that waits for its script.
func (l *login) create(ctx context.Context, description string) (gat.JobID, error) {
	var list jobList
	request := rest.Request{Method: http.MethodPost, URL: "jobs?action=new", Body: []byte(description)}
	if err := l.query(ctx, request, "application/rsl", &list); err != nil {
		return "", err
	}
	if len(list.Jobs) != 1 {
		return "", invalidResponse(fmt.Sprintf("it has %d jobs instead of one", len(list.Jobs)))
	}

	reply := list.Jobs[0]
	if reply.Code != http.StatusCreated {
		err := &gat.Error{Class: gat.Permanent, Err: fmt.Errorf("the site rejected the job: %s", rest.Text(reply.Reason))}
		if strings.Contains(reply.Reason, " queue ") {
			err.Class = gat.Invalid
			err.Hint = "choose a queue that zorilla sites check lists"
			err.Key = "queue"
		}
		return "", err
	}

	if !idSyntax.MatchString(string(reply.ID)) {
		return "", invalidResponse(fmt.Sprintf("the job ID is %q", reply.ID))
	}
	return reply.ID, nil
}

// Status also cleans the jobs that have ended.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	replies, err := l.act(ctx, "status", ids)
	if err != nil {
		return nil, err
	}

	var ended []gat.JobID
	for _, id := range slices.Sorted(maps.Keys(replies)) {
		if statusOf(id, replies[id].State).State.Final() {
			ended = append(ended, id)
		}
	}

	details, err := l.act(ctx, "info", ended)
	if err != nil {
		return nil, err
	}

	for id, info := range details {
		st := statusOf(id, replies[id].State)
		if st.State == gat.Failed {
			st.Reason = rest.Text(strings.Join(info.Errors, "; "))
			if exit := count(info.ExitCode); exit > 0 && exit < 256 {
				st.Exit = exit
			}
		}
		l.setOutcome(st)
	}

	if _, err := l.act(ctx, "clean", ended); err != nil {
		return nil, err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]gat.JobStatus, len(ids))
	for i, id := range ids {
		reply, listed := replies[id]
		outcome, cached := l.outcomes[id]
		switch {
		case cached && (!listed || slices.Contains(ended, id)):
			all[i] = outcome
		case listed:
			all[i] = statusOf(id, reply.State)
		default:
			all[i] = gat.JobStatus{ID: id, Exit: -1}
		}
	}

	return all, nil
}

// statusOf translates a job state of the REST API.
func statusOf(id gat.JobID, state string) gat.JobStatus {
	st := gat.JobStatus{ID: id, Exit: -1}
	switch state {
	case "ACCEPTING", "ACCEPTED", "PREPARING", "PREPARED", "SUBMITTING", "QUEUING":
		st.State = gat.Queued
	case "RUNNING", "EXITINGLRMS", "EXECUTED", "FINISHING", "KILLING":
		st.State = gat.Running
	case "FINISHED":
		st.State = gat.Done
		st.Exit = 0
	case "FAILED":
		st.State = gat.Failed
	case "KILLED":
		st.State = gat.Cancelled
	case "WIPED": // the CE has removed the files and the outcome of an old job
		st.State = gat.Done
	case "HELD":
		st.State = gat.Held
	default: // between two states, or in a state of the site's scheduler that ARC does not know
		st.State = gat.Queued
		st.Reason = "ARC state " + rest.Text(state)
	}
	return st
}

// setOutcome sets the status to report for a job once the CE has removed it. The first outcome counts.
func (l *login) setOutcome(st gat.JobStatus) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.outcomes) >= maxOutcomes {
		clear(l.outcomes)
	}
	if _, ok := l.outcomes[st.ID]; !ok {
		l.outcomes[st.ID] = st
	}
}

// Cancel asks the CE to kill the jobs, and to clean them when they have ended. The CE stores both requests,
// so the jobs are removed even if nobody waits for them.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	killed, err := l.act(ctx, "kill", ids)
	if err != nil {
		return err
	}
	for id := range killed {
		l.setOutcome(gat.JobStatus{ID: id, State: gat.Cancelled, Exit: -1})
	}
	_, err = l.act(ctx, "clean", slices.Sorted(maps.Keys(killed)))
	return err
}

// Find also finds jobs that still wait for their script, and cleans the jobs with the name that have ended.
func (l *login) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	var list jobList
	if err := l.query(ctx, rest.Request{Method: http.MethodGet, URL: "jobs"}, "", &list); err != nil {
		return nil, err
	}
	names, err := l.namesOf(ctx, list.Jobs)
	if err != nil {
		return nil, err
	}
	var ids []gat.JobID
	for _, id := range slices.Sorted(maps.Keys(names)) {
		if names[id] == name && len(ids) < gat.MaxCount {
			ids = append(ids, id)
		}
	}
	all, err := l.Status(ctx, ids...)
	return slices.DeleteFunc(all, func(st gat.JobStatus) bool { return st.State == gat.Unknown || st.State.Final() }), err
}

// nameAttribute matches the job name in a description.
var nameAttribute = lazyregexp.New(`(?i)\(\s*jobname\s*=\s*"([^"]*)"`)

// namesOf returns the names of jobs. It queries only the jobs that the previous call did not have.
func (l *login) namesOf(ctx context.Context, jobs []jobReply) (map[gat.JobID]string, error) {
	l.mu.Lock()
	cached := l.names // never modified, only replaced
	l.mu.Unlock()

	names := make(map[gat.JobID]string)
	var missing []gat.JobID
	for _, job := range jobs {
		if name, ok := cached[job.ID]; ok {
			names[job.ID] = name
		} else {
			missing = append(missing, job.ID)
		}
	}

	replies, err := l.act(ctx, "info", missing)
	if err != nil {
		return nil, err
	}

	for id, reply := range replies {
		names[id] = reply.Name
		if reply.Name != "" {
			continue
		}
		// The CE publishes the name of a new job only after a minute.
		description, err := l.send(ctx, rest.Request{Method: http.MethodGet, URL: "jobs/" + string(id) + "/diagnose/description"}, "")
		if err != nil && gat.ClassOf(err) != gat.NotFound {
			return nil, err
		}
		if m := nameAttribute.FindStringSubmatch(string(description)); m != nil {
			names[id] = m[1]
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.names = names
	return names, nil
}
