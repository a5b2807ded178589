package runner

import (
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A workerTracker passes each change of a job's workers to the parts that depend on it, and reports it to the user. Only
// the event loop of the launcher's node may call changed.
type workerTracker struct {
	cores           int // per worker
	earlierAttempts int // events number the attempts of a pass after those of the earlier passes

	kind      kind.Handler
	demand    *session.Demand
	meter     *session.Meter
	gateway   *gateway
	network   *networkNotices
	readiness *readinessTracker
	follower  *follow.Follower
	out       *record.Out
	outputs   *results.Outputs
	explainer *failure.Explainer
	warnings  *attempt.Warnings
	mounts    *attempt.Mounts
	begin     func() // see [handover.begin]
	emit      func(record.EventData)
	log       *slog.Logger

	pilots      map[wire.NodeID]wire.Peer // the pilots that have had workers
	lastAttempt int                       // the highest number of an attempt in any event
	started     atomic.Bool               // the program of some worker has started
	starts      pendingStarts
}

// changed handles a state change of one of the job's workers, and emits the corresponding event.
func (t *workerTracker) changed(e core.WorkerChanged) {
	if e.Peer.Site != "" {
		t.pilots[e.Peer.ID] = e.Peer
	} else if known, ok := t.pilots[e.Peer.ID]; ok { // the pilot is gone, and the overlay no longer knows it
		e.Peer = known
	}
	rank := e.Key.Rank
	site := e.Peer.Site

	t.network.changed(e)
	t.meter.Worker(time.Now(), e, t.cores)
	t.gateway.changed(e)
	t.mounts.Add(site, e.Result.Mounts, e.Result.Exit)
	if e.Change == job.HeldByHub {
		t.outputs.HeldByHub(e.Key, e.Peer)
		lostPilot := !e.Reason.IsZero() && e.Peer.Role == wire.RoleHub
		if lostPilot && !e.Adopted {
			t.warnings.Worker(rank, site, "the pilot exited before all results were downloaded; the rest will be downloaded from the head node")
		}
		return
	}

	t.readiness.workerChanged(e)
	t.follower.WorkerChanged(e)
	t.prepareOutputs(e)
	t.kind.Event(e)

	if e.Change == job.Granted {
		t.demand.Granted()
		t.begin()
	}
	t.demand.Worker(rank, e.Change)

	w := workerEvent(e)
	w.Attempt += t.earlierAttempts
	w.Undelivered = t.warn(e)
	t.lastAttempt = max(t.lastAttempt, w.Attempt)
	if w.State == record.WorkerRunning || w.Exit != nil {
		t.started.Store(true)
	}

	if !e.Adopted {
		if start, missed := t.starts.observe(w); missed {
			t.emit(start)
		}
	}
	t.emit(w)
}

// prepareOutputs makes room for the output of a new attempt, and drops the restart files of a worker that is done.
func (t *workerTracker) prepareOutputs(e core.WorkerChanged) {
	switch e.Change {
	case job.Granted:
		if t.kind.Continues(e) {
			if err := t.out.SetAside(int(e.Key.Rank), e.Key.Attempt-1); err != nil {
				t.log.Warn("cannot move aside the output of an earlier attempt", "rank", e.Key.Rank, "error", err)
			}
		}
		t.outputs.Grant(e.Key, e.Peer)
	case job.Done:
		t.outputs.RestartFiles.Keep(e.Key.Rank, wire.Digest{})
	}
}

// warn emits the warnings about a worker that has ended. It returns the place of the results that were not downloaded,
// or nil.
func (t *workerTracker) warn(e core.WorkerChanged) *record.Undelivered {
	rank := e.Key.Rank
	site := e.Peer.Site
	if e.Change == job.Exited {
		for _, text := range e.Result.Warnings {
			t.warnings.Worker(rank, site, text)
		}
	}
	if !e.Change.Final() {
		return nil
	}

	if !e.Result.Exit.OK() { // the error output may show what the worker's host lacks
		ends := attempt.OutputEnds(filepath.Join(t.out.Path, record.WorkerName(int(rank))))
		if text := t.explainer.ExplainOutputs(e.Result.Exit, ends); text != "" {
			t.warnings.Worker(rank, site, text)
		}
	}

	undelivered := t.outputs.Undelivered(e.Key)
	if undelivered != nil {
		t.emit(record.WorkerWarning(site, int(rank), "some results were not downloaded: "+undelivered.String()))
	}
	return undelivered
}

// workerStates maps the worker state changes that the launcher's node reports to the states in
// user-visible events.
var workerStates = map[job.Change]record.WorkerState{
	job.Granted: record.WorkerGranted,
	job.Staging: record.WorkerStaging,
	job.Running: record.WorkerRunning,
	job.Exited:  record.WorkerExited,
	job.Done:    record.WorkerDone,
	job.Lost:    record.WorkerLost,
	job.Stopped: record.WorkerStopped,
	job.Failed:  record.WorkerStopped,
}

// workerEvent describes the change of a worker for the user.
func workerEvent(e core.WorkerChanged) record.WorkerChanged {
	w := record.WorkerChanged{
		Resumes: !e.From.Root.IsZero(),
		Rank:    int(e.Key.Rank),
		Attempt: int(e.Key.Attempt),
		Site:    e.Peer.Site,
		Host:    e.Peer.Name,
		State:   workerStates[e.Change],
	}
	if e.Peer.Role == wire.RoleHub {
		w.Host = "" // omit the host: the hub only stores the results, and an earlier event reported where the worker ran
	} else if !e.Peer.ID.IsZero() {
		w.Node = e.Peer.ID.String()
	}

	reason := e.Reason
	exit := e.Result.Exit
	if e.Change >= job.Exited {
		w.Memory = e.Result.Memory
		w.CPU = attempt.Seconds(e.Result.CPU)
		w.Seconds = attempt.Seconds(e.Result.Took)
		if reason.IsZero() {
			reason = exit.Why
		}
	}
	why := format.ReasonFailure(reason)
	w.Reason = why.Text
	w.Hints = why.Hints
	w.Code = reason.Code

	if e.Change >= job.Exited && exit.Reason == wire.ExitProgram {
		code := int(exit.Code)
		if exit.Signal != 0 {
			code = 128 + int(exit.Signal)
			w.Signal = attempt.SignalName(int(exit.Signal))
		}
		w.Exit = &code
	}
	return w
}
