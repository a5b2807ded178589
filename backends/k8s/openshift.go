package k8s

import (
	"context"
	"net/http"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

// OpenShift demands a user ID from the range of the namespace, and assigns one to a pod that has none. Other clusters
// would use the image's user, which is usually root. A login therefore omits the ID only after OpenShift's refusal.

// A submission holds the parameters from which a job can be created again.
type submission struct {
	spec   gat.JobSpec
	script string
}

// refusesUser reports whether the reason of a held job is OpenShift's refusal of the pod's user ID.
func refusesUser(reason string) bool {
	return strings.Contains(reason, "security context constraint") && strings.Contains(reason, "runAsUser")
}

// omitUser replaces a Job whose user ID was refused by one with the same name and no user ID, because the pod of a Job
// cannot be changed. It returns the job's new status. A job of another login, or one without a user ID, remains held.
func (l *login) omitUser(ctx context.Context, held gat.JobStatus) gat.JobStatus {
	id := held.ID
	l.assignsUser.Store(true)
	l.replacing.Lock()
	defer l.replacing.Unlock()
	s, ok := l.takeSubmission(id)
	if !ok {
		return held
	}

	// The cluster would delete the Secret only later, when its name must already be free.
	err := l.delete(ctx, id, background)
	if err == nil {
		err = l.call(ctx, http.MethodDelete, l.path("secrets")+"/"+string(id), nil, nil)
	}
	if err == nil || gat.ClassOf(err) == gat.NotFound {
		err = l.create(ctx, id, s.spec, s.script, false)
	}
	if err != nil {
		return gat.JobStatus{ID: id, State: gat.Failed, Exit: -1, Reason: rest.Text("create the Job again without a user ID: " + err.Error())}
	}
	return gat.JobStatus{ID: id, State: gat.Queued, Exit: -1}
}

// takeSubmission returns and forgets the submission of a job that has a user ID and has not started.
func (l *login) takeSubmission(id gat.JobID) (submission, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.withUser[id]
	delete(l.withUser, id)
	return s, ok
}
