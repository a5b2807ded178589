package control

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// The routes of a run.
const (
	statusRoute      Route[None, record.Status]              = "GET /v1/run/status"
	overlayRoute     Route[None, record.Overlay]             = "GET /v1/run/overlay"
	eventsRoute      StreamRoute[None, None]                 = "GET /v1/run/events"
	cancelRoute      Route[StopRequest, None]                = "POST /v1/run/cancel"
	redialRoute      StreamRoute[None, None]                 = "POST /v1/run/redial"
	runningRoute     Route[None, []hostTasks]                = "GET /v1/run/running"
	tailRoute        Route[TailRequest, Tail]                = "POST /v1/run/tail"
	extractedRoute   Route[ExtractedBatch, []int]            = "POST /v1/run/extracted"
	cancelTasksRoute Route[CancelRequest, CancelReply]       = "POST /v1/run/cancel-tasks"
	updateRoute      StreamRoute[updateRequest, UpdateReply] = "POST /v1/run/update"
)

// A StopRequest asks to end a run or a session.
type StopRequest struct {
	Now bool `json:"now,omitempty"` // kill the workers at once, and discard the files of unfinished work
}

// RunTimeout is how long a run's server waits to receive a request, to collect the nodes and links of its
// overlay network, and for each write to a client.
const RunTimeout = 5 * time.Second

const (
	maxRunRequest = 64 << 10
	maxRunConns   = record.MaxFollowers + 64 // leaves 64 connections for other requests when the maximum number of clients follow the run's events

	redialTimeout = 30 * time.Minute // timeout for logging in again to all disconnected sites; each login prompt also has its own timeout
	maxQuestions  = 256              // maximum number of login prompts in one request to log in again
	maxRefusal    = 200              // characters quoted from a client's reason for not answering
)

// RunActions are the operations on a run that the running launcher must perform, because the run's stored
// state is not enough for them. They may be called concurrently.
type RunActions struct {
	// Cancel ends the run gracefully, or at once if now is set. It does not wait.
	Cancel func(now bool)
	// Redial logs in again to the sites whose connection was lost, and prompts the user through ask. It
	// returns when it has tried all of them.
	Redial func(ctx context.Context, ask gat.Asker) error
	// Overlay returns the current nodes and links of the session.
	Overlay func(ctx context.Context) (record.Overlay, error)
	// RunningTasks lists the running tasks, with those of one host next to each other. It is nil if the run
	// is not a sweep.
	RunningTasks func(ctx context.Context) ([]RunningTask, error)
	// TaskValues describes the values of the task with the given number. It is set if RunningTasks is.
	TaskValues func(task int) string
	// Tail fetches the end of a task's output from its host. It is nil if the run is not a sweep.
	Tail func(ctx context.Context, request TailRequest) (Tail, error)
	// SetExtracted stores a batch in the table, and returns the numbers of its tasks that have run again. It is nil if
	// the run is not a sweep.
	SetExtracted func(ExtractedBatch) ([]int, error)
	// CancelTasks cancels tasks; see [RunClient.CancelTasks]. It is nil if the run is not a sweep.
	CancelTasks func(ctx context.Context, request CancelRequest) (CancelReply, error)
	// Update changes the run or its session; see [RunClient.Update].
	Update func(ctx context.Context, u Update, client *Stream) (UpdateReply, error)
	// Guests manages the guests of the session.
	Guests Inviter
}

// ServeRun serves the control API of a run on the socket in its directory. The caller closes the server
// after the run's last event and before it closes dir. Clients that follow the events receive all events
// up to that moment.
func ServeRun(sys system.Network, dir *record.Dir, actions RunActions) (*Server, error) {
	l, err := ListenOn(sys, filepath.Join(dir.Path, record.ControlSocket))
	if err != nil {
		return nil, fmt.Errorf("control socket of run %s: %w", dir.Name, err)
	}
	return runAPI(dir, actions).Serve(l), nil
}

func runAPI(dir *record.Dir, actions RunActions) *API {
	h := &runHandlers{dir: dir, actions: actions}
	api := NewAPI(Limits{MaxConns: maxRunConns, MaxRequest: maxRunRequest, Timeout: RunTimeout})
	statusRoute.Handle(api, h.status)
	overlayRoute.Handle(api, h.overlay)
	eventsRoute.Handle(api, h.events)
	cancelRoute.Handle(api, h.cancel)
	redialRoute.Handle(api, h.redial)
	runningRoute.Handle(api, h.running)
	tailRoute.Handle(api, h.tail)
	extractedRoute.Handle(api, h.extracted)
	cancelTasksRoute.Handle(api, h.cancelTasks)
	updateRoute.Handle(api, h.update)
	guestsRoute.Handle(api, h.guests)
	inviteRoute.Handle(api, h.invite)
	revokeRoute.Handle(api, h.revoke)
	return api
}

type runHandlers struct {
	dir     *record.Dir
	actions RunActions
}

func (h *runHandlers) status(ctx context.Context, _ None) (record.Status, error) {
	if h.actions.RunningTasks == nil {
		return h.dir.Journal.Status(), nil
	}

	// The rest of the status is useful even if the launcher is too busy to list the tasks.
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	running, err := h.actions.RunningTasks(ctx)

	status := h.dir.Journal.Status()
	if err != nil || status.Sweep == nil {
		return status, nil
	}
	status.SetRunning(running, time.Now())
	for i, task := range status.Sweep.Oldest {
		status.Sweep.Oldest[i].Values = h.actions.TaskValues(task.Task)
	}
	return status, nil
}

// listTimeout limits the wait for the running tasks in a request for the status.
const listTimeout = time.Second

func (h *runHandlers) overlay(ctx context.Context, _ None) (record.Overlay, error) {
	ctx, cancel := context.WithTimeout(ctx, RunTimeout)
	defer cancel()
	return h.actions.Overlay(ctx)
}

func (h *runHandlers) cancel(_ context.Context, request StopRequest) (None, error) {
	h.actions.Cancel(request.Now)
	return None{}, nil
}

func (h *runHandlers) events(ctx context.Context, _ None, s *Stream) (None, error) {
	s.LimitWrites(RunTimeout)
	skipped := func(n int64) error { return s.send(message{Type: typeSkipped, Skipped: n}) }
	err := h.dir.Follow(ctx, s.write, skipped)
	switch {
	case errors.Is(err, record.ErrNotRunning):
		err = &Error{Code: CodeEnded, Message: err.Error()}
	case errors.Is(err, record.ErrTooManyFollowers):
		err = &Error{Code: CodeBusy, Message: err.Error()}
	}
	return None{}, err
}

func (h *runHandlers) redial(ctx context.Context, _ None, s *Stream) (None, error) {
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	s.LimitWrites(RunTimeout)
	var asked atomic.Int32
	ask := func(ctx context.Context, site, question string, secret bool) (string, error) {
		if asked.Add(1) > maxQuestions {
			return "", errors.New("the login asked too many questions")
		}
		answer, err := s.Ask(ctx, site, question, secret)
		if refusal, ok := errors.AsType[*Error](err); ok {
			return "", fmt.Errorf("the login prompt was not answered: %.*q", maxRefusal, refusal.Message)
		}
		return answer, err
	}
	return None{}, h.actions.Redial(ctx, ask)
}
