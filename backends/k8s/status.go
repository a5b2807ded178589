package k8s

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

// The following types are the parts of the API's objects that this package reads.

type metadata struct {
	Name              string
	UID               string
	Labels            map[string]string
	DeletionTimestamp string // not empty while the object is being deleted
}

type condition struct{ Type, Status, Reason, Message string }

type job struct {
	Metadata metadata
	Status   struct{ Conditions []condition }
}

type pod struct {
	Metadata metadata
	Status   struct {
		Phase, Reason, Message string
		Conditions             []condition
		ContainerStatuses      []containerStatus
	}
}

type containerStatus struct {
	Name  string
	State struct {
		Waiting    struct{ Reason, Message string }
		Running    *struct{}
		Terminated *struct {
			ExitCode        int
			Reason, Message string
		}
	}
}

type event struct {
	InvolvedObject  struct{ UID string }
	Reason, Message string
	LastTimestamp   string // in RFC 3339 and UTC, so that the texts sort by time
}

// container returns the status of the job's container. A cluster may have added other containers.
func (p *pod) container() containerStatus {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == containerName {
			return c
		}
	}
	return containerStatus{}
}

// Status also deletes the Jobs that have ended, so that a caller that waits for its jobs leaves nothing
// behind. Only this login remembers their status afterwards.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	if l.life.Err() != nil {
		return nil, gat.ErrClosed
	}

	groups := make(map[string]bool)
	for _, id := range ids {
		groups[groupOfID(id)] = true
	}
	delete(groups, "")
	listed, err := l.listJobs(ctx, slices.Sorted(maps.Keys(groups)))
	if err != nil {
		return nil, err
	}

	all := make([]gat.JobStatus, len(ids))
	for i, id := range ids {
		st := listed[id].JobStatus
		if listed[id].userRefused {
			st = l.omitUser(ctx, st)
		}
		all[i] = l.remember(id, st)
		if st.State.Final() {
			if err := l.delete(ctx, id, background); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// remember combines the listed status of a job, which is zero if the job is not listed, with its earlier status.
// A cancelled Job usually disappears without ever being listed as ended.
func (l *login) remember(id gat.JobID, listed gat.JobStatus) gat.JobStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	if listed.State != gat.Queued && listed.State != gat.Held {
		delete(l.waiting, id)
		delete(l.withUser, id)
	}
	earlier, seen := l.seen[id]
	switch {
	case earlier.State.Final(): // a final state never changes
	case listed.State != gat.Unknown:
		l.seen[id] = listed
	case seen:
		l.seen[id] = gat.JobStatus{ID: id, State: gat.Cancelled, Exit: -1, Reason: "the Job was deleted"}
	default:
		return gat.JobStatus{ID: id, Exit: -1}
	}
	return l.seen[id]
}

func (l *login) Find(ctx context.Context, name string, _ time.Time) ([]gat.JobStatus, error) {
	if err := l.deleteAbandoned(ctx); err != nil {
		return nil, err
	}
	listed, err := l.listJobs(ctx, []string{groupOf(name)})
	var found []gat.JobStatus
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		if !listed[id].State.Final() && len(found) < gat.MaxCount {
			found = append(found, listed[id].JobStatus)
		}
	}
	return found, err
}

// A listedJob is the status of a job in a listing.
type listedJob struct {
	gat.JobStatus
	userRefused bool // see [refusesUser]
}

// listJobs returns the status of all jobs in the given groups.
func (l *login) listJobs(ctx context.Context, groups []string) (map[gat.JobID]listedJob, error) {
	if len(groups) == 0 {
		return nil, nil
	}

	query := url.Values{"labelSelector": {groupLabel + " in (" + strings.Join(groups, ",") + ")"}}
	jobs, err := list[job](ctx, l, "jobs", query)
	if err != nil {
		return nil, err
	}
	pods, err := list[pod](ctx, l, "pods", query)
	if err != nil {
		return nil, err
	}

	podOf := make(map[string]*pod)
	for i, p := range pods {
		podOf[p.Metadata.Labels[jobLabel]] = &pods[i]
	}

	var warnings map[string]event
	lastWarning := func(of metadata) event {
		if warnings == nil {
			warnings = l.listWarnings(ctx)
		}
		return warnings[of.UID]
	}

	listed := make(map[gat.JobID]listedJob)
	for _, j := range jobs {
		if st := statusOf(j, podOf[j.Metadata.Name], lastWarning); groupOfID(st.ID) != "" {
			userRefused := st.State == gat.Held && refusesUser(st.Reason) // before the reason is shortened
			st.Reason = rest.Text(st.Reason)
			listed[st.ID] = listedJob{st, userRefused}
		}
	}
	return listed, nil
}

// listWarnings returns the latest warning about each object in the namespace, by the object's UID.
func (l *login) listWarnings(ctx context.Context) map[string]event {
	// Ignore the error: events only explain a status, and the user may not be allowed to list them.
	events, _ := list[event](ctx, l, "events", url.Values{"fieldSelector": {"type=Warning"}})
	latest := make(map[string]event)
	for _, e := range events {
		if e.LastTimestamp >= latest[e.InvolvedObject.UID].LastTimestamp {
			latest[e.InvolvedObject.UID] = e
		}
	}
	return latest
}

// statusOf returns the status of a Job whose pod is p, or nil if it has none.
func statusOf(j job, p *pod, lastWarning func(metadata) event) gat.JobStatus {
	st := gat.JobStatus{ID: gat.JobID(j.Metadata.Name), State: gat.Queued, Exit: -1}
	if p != nil {
		podStatus(&st, p, lastWarning)
	} else {
		podlessStatus(&st, j, lastWarning)
	}
	if j.Metadata.DeletionTimestamp != "" && (p == nil || st.State.Final()) {
		st.State = gat.Cancelled
	}
	return st
}

// podlessStatus fills in the status of a Job whose pod was not created yet, or was deleted.
func podlessStatus(st *gat.JobStatus, j job, lastWarning func(metadata) event) {
	for _, c := range j.Status.Conditions {
		switch {
		case c.Status == "True" && c.Type == "Complete":
			st.State = gat.Done
			st.Exit = 0
			return
		case c.Status == "True" && c.Type == "Failed":
			st.State = gat.Failed
			st.Reason = joinReason("the pod was deleted", c.Message)
			return
		}
	}
	if e := lastWarning(j.Metadata); e.Reason == "FailedCreate" {
		// Omit the beginning of the message, which has a different pod name in each attempt.
		_, cause, _ := strings.Cut(e.Message, " is forbidden: ")
		st.Reason = joinReason("cannot create the pod", cmp.Or(cause, e.Message))
		if !strings.HasPrefix(cause, "exceeded quota") { // a quota has room again when other pods end
			st.State = gat.Held
		}
	}
}

// podStatus fills in the status of a Job from its pod.
func podStatus(st *gat.JobStatus, p *pod, lastWarning func(metadata) event) {
	switch state := p.container().State; {
	case state.Terminated != nil && state.Terminated.ExitCode == 0:
		st.State = gat.Done
		st.Exit = 0
	case state.Terminated != nil:
		end := state.Terminated
		output := strings.TrimSpace(end.Message)
		lastLine := output[strings.LastIndexByte(output, '\n')+1:]
		st.State = gat.Failed
		st.Exit = end.ExitCode
		st.Reason = joinReason(cmp.Or(p.Status.Reason, end.Reason), cmp.Or(p.Status.Message, lastLine))
		if end.Reason == "OOMKilled" {
			st.Exceeded = gat.MemoryLimit
		}
	case p.Status.Phase == "Failed":
		st.State = gat.Failed
		st.Reason = joinReason(p.Status.Reason, p.Status.Message)
	case state.Running != nil:
		st.State = gat.Running
	case state.Waiting.Reason == "ContainerCreating":
		e := lastWarning(p.Metadata)
		st.Reason = cmp.Or(joinReason(e.Reason, e.Message), state.Waiting.Reason)
	case state.Waiting.Message != "": // the image cannot be pulled, or the container cannot be created
		st.State = gat.Held
		st.Reason = joinReason(state.Waiting.Reason, state.Waiting.Message)
	default:
		for _, c := range p.Status.Conditions {
			if c.Type == "PodScheduled" && c.Status == "False" {
				cause, _, _ := strings.Cut(c.Message, " preemption:")
				st.Reason = joinReason(c.Reason, strings.TrimRight(cause, ",."))
			}
		}
	}
}

// joinReason joins a reason and its detail, either of which may be empty.
func joinReason(reason, detail string) string {
	if reason == "" || detail == "" {
		return reason + detail
	}
	return reason + ": " + detail
}
