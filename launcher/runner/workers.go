package runner

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// warned shows a warning about a worker.
func (j *jobRun) warned(rank uint32, site, text string) {
	j.warnings.add(j.events, warning{aboutWorker, text}, int(rank), site)
}

// workerHistory records past events of a job's workers. Only the event loop of the launcher's node uses
// it.
type workerHistory struct {
	lost      map[uint32]wire.ExitReason // why the last attempt of a rank was lost
	pilots    map[wire.NodeID]wire.Peer  // the pilots that have had workers
	placement job.Placement              // network placement of the worker that was most recently assigned to a pilot

	// Events number the attempts of a pass after those of the earlier passes.
	earlierAttempts, lastAttempt int
}

func newWorkerHistory() workerHistory {
	return workerHistory{lost: make(map[uint32]wire.ExitReason), pilots: make(map[wire.NodeID]wire.Peer)}
}

// pilotExcluded records and reports a pilot that gets no more workers of the job, because they fail to start
// there.
func (j *jobRun) pilotExcluded(e core.PilotShunned) {
	// The warning and the job's error have the same text, so that the user sees it only once.
	text := fmt.Sprintf("%s gets no more workers: %s", e.Peer.Name, format.Reason(e.Reason))
	j.demand.Exclude(e.Peer, text)
	j.events.Emit(record.Warned{
		Site: e.Peer.Site,
		Text: text,
		Code: record.WarnPilotExcluded,
	})
}

// gangReleased warns that workers which must start together released their slots, because the rest of them
// got no slots in time.
func (j *jobRun) gangReleased(e core.GangDispersed) {
	j.events.Emit(record.Warned{Text: fmt.Sprintf("%d of %d workers held slots for %v (--gang-wait) while the others got none, so the slots are released for %v",
		e.Held, e.Held+e.Missing, e.Waited.Round(time.Second), e.Pause.Round(time.Second))})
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

// worker handles a state change of one of the job's workers, and emits the corresponding event.
func (j *jobRun) worker(e core.WorkerChanged) {
	if e.Peer.Site != "" {
		j.history.pilots[e.Peer.ID] = e.Peer
	} else if known, ok := j.history.pilots[e.Peer.ID]; ok { // the pilot is gone, and the overlay no longer knows it
		e.Peer = known
	}
	reportNetwork(j, e)
	j.meter.Worker(time.Now(), e, j.job.Cores)
	j.gateway.changed(e)
	switch e.Change {
	case job.HeldByHub:
		j.sink.HeldByHub(e.Key, e.Peer)
		if !e.Adopted {
			j.warned(e.Key.Rank, e.Peer.Site, "the pilot exited before all results were downloaded; the rest will be downloaded from the head node")
		}
		return
	case job.Running:
		if e.Key.Rank == 0 {
			j.layout.Runs()
		}
	case job.Granted:
		if j.job.Once != nil && len(j.job.Checkpoint) > 0 && j.layout.Granted(e.Key.Rank, e.Peer.Site, e.Peer.Name) {
			j.warnAboutFiles(e.Key.Rank, checkpoints.LayoutChanged)
		}
		known := j.gang.wasGranted(e.Key)
		continues := !e.From.Root.IsZero() || e.Key.Attempt > 1 && j.sweep == nil && j.checkpoints.Has(e.Key.Rank)
		if continues && !known {
			if err := j.out.SetAside(int(e.Key.Rank), e.Key.Attempt-1); err != nil {
				j.log.Warn("cannot move aside the output of an earlier attempt", "rank", e.Key.Rank, "error", err)
			}
		}
		j.sink.Grant(e.Key, e.Peer)
		if e.Key.Attempt > 1 && !known {
			j.workerRestarted(e)
		}
		j.demand.Granted()
		j.noteBegun()
	case job.Lost:
		j.history.lost[e.Key.Rank] = e.Result.Exit.Reason
	case job.Done:
		j.saves.Keep(e.Key.Rank, wire.Digest{})
		if j.sweep == nil && e.Result.Exit.OK() {
			j.checkpoints.Done(e.Key.Rank)
		}
	case job.Exited:
		for _, text := range e.Result.Warnings {
			j.warned(e.Key.Rank, e.Peer.Site, text)
		}
	}
	j.demand.Worker(e.Key.Rank, e.Change)
	var undelivered *record.Undelivered
	if e.Change.Final() {
		undelivered = j.sink.Undelivered(e.Key)
		j.explainFailure(e)
	}
	if undelivered != nil {
		j.events.Emit(record.WorkerWarning(e.Peer.Site, int(e.Key.Rank), "some results were not downloaded: "+undelivered.String()))
	}
	w := record.WorkerChanged{
		Resumes:     !e.From.Root.IsZero(),
		Undelivered: undelivered,
		Rank:        int(e.Key.Rank),
		Attempt:     j.history.earlierAttempts + int(e.Key.Attempt),
		Site:        e.Peer.Site,
		Host:        e.Peer.Name,
		State:       workerStates[e.Change],
	}
	j.history.lastAttempt = max(j.history.lastAttempt, w.Attempt)
	if e.Peer.Role == wire.RoleHub {
		w.Host = "" // omit the host: the hub only stores the results, and an earlier event reported where the worker ran
	} else if !e.Peer.ID.IsZero() {
		w.Node = e.Peer.ID.String()
	}
	if x := e.Result.Exit; e.Change >= job.Exited && x.Reason == wire.ExitProgram {
		code := int(x.Code)
		if x.Signal != 0 {
			code = 128 + int(x.Signal)
			w.Signal = signalName(int(x.Signal))
		}
		w.Exit = &code
	}
	if e.Change >= job.Exited {
		w.Memory = e.Result.Memory
		w.CPU = roundedSeconds(e.Result.CPU)
		w.Seconds = roundedSeconds(e.Result.Took)
	}
	reason := e.Reason
	if reason.IsZero() && e.Change >= job.Exited {
		reason = e.Result.Exit.Why
	}
	w.Reason, w.Code = format.Reason(reason), reason.Code
	if w.State == record.WorkerRunning || w.Exit != nil {
		j.started.Store(true)
	}
	j.events.Emit(w)
}

// workerRestarted handles a restart of a worker. If the previous attempt was asked to stop, or was lost, it emits a
// warning that says whether the new attempt continues from saved files or starts from the beginning.
func (j *jobRun) workerRestarted(e core.WorkerChanged) {
	if j.sweep != nil {
		return // a sweep's workers have no state; lost tasks run again
	}
	if e.Adopted && !e.From.Root.IsZero() {
		delete(j.history.lost, e.Key.Rank)
		j.warned(e.Key.Rank, "", fmt.Sprintf("attempt %d continues with the files that the previous attempt saved", e.Key.Attempt))
		return
	}

	savedAt := j.saves.Site(e.Key.Rank)
	if j.saves.Attempt(e.Key.Rank) == e.Key.Attempt-1 {
		j.carried.Store(wire.Attempt{Rank: e.Key.Rank, Attempt: e.Key.Attempt}, true)
	}
	if savedAt != "" && e.From.Root.IsZero() && j.checkpoints.Has(e.Key.Rank) {
		j.keepSavedFiles(e.Key.Rank)
	}
	files, first := j.saves.Keep(e.Key.Rank, e.From.Root)
	why := ""
	switch j.history.lost[e.Key.Rank] {
	case wire.ExitDrained:
		why = "the previous attempt saved no files when it was stopped"
	case wire.ExitLost:
		why = "the previous attempt was lost with its files"
	default:
		if savedAt == "" || savedAt == e.Peer.Site {
			return
		}
	}
	delete(j.history.lost, e.Key.Rank)
	if j.checkpoints.Has(e.Key.Rank) {
		return // the restart is reported later, when the pilot requests the checkpoint
	}
	switch {
	case savedAt == "" || savedAt == e.Peer.Site:
	case wire.IsGuest(savedAt) && !j.job.TrustGuests:
		why = "the files that a guest has saved are not restored elsewhere"
	case j.keepsData(savedAt):
		why = fmt.Sprintf(`the saved files must not move from site %s to site %s (keep_data = "here")`, savedAt, e.Peer.Site)
	default:
		why = hint.Add(fmt.Sprintf("the files saved at site %s are not restored at site %s", savedAt, e.Peer.Site),
			"to let the state files move between sites, name them with --checkpoint")
	}
	text := fmt.Sprintf("attempt %d starts from the beginning, because %s", e.Key.Attempt, why)
	if files > 0 {
		names := strings.Join(first, ", ")
		if n := files - len(first); n > 0 {
			names += fmt.Sprintf(" and %d more", n)
		}
		text = fmt.Sprintf("attempt %d continues with the files that the previous attempt saved: %s", e.Key.Attempt, names)
	}
	j.warned(e.Key.Rank, "", text)
}

// keepsData reports whether the files of a site's workers must not go to other sites.
func (j *jobRun) keepsData(name string) bool {
	return slices.ContainsFunc(j.session.Sites(), func(s *sites.Site) bool { return s.Name == name && s.DataStaysAtSite })
}

// reportLowPriority emits a note, once for each site, when a busy host runs workers at the lowest priority.
func (j *jobRun) reportLowPriority(pilot wire.Peer) {
	needs := j.needs()
	per, _ := flood.PerWorker(&pilot.Offer, &needs)
	busyAtStart := int(pilot.Offer.Slots-pilot.Offer.Busy) < per
	if busyAtStart && needs.Gang == 0 && j.session.Dedicated() {
		return // the low priority was already reported when the pilot joined
	}
	if !j.lowPriority.First(pilot.Site) {
		return
	}
	subject := "one worker runs"
	if needs.Gang > 0 {
		subject = fmt.Sprintf("the job needs %d workers at once, so its workers run", needs.Gang)
	}
	text := fmt.Sprintf("too few cores are free on %s: %s there at the lowest priority", pilot.Name, subject)
	j.events.Emit(record.Noted{Site: pilot.Site, Text: hint.Add(text, provision.UseAllHint(pilot.Site))})
}

// noteBegun records that the sites may get results of the job. If the launcher is killed from now on, zorilla gc
// leaves the job alone.
func (j *jobRun) noteBegun() {
	j.begun.Store(true)
	if err := j.keys.Begin(j.name); err != nil {
		j.log.Warn("cannot record that the job has begun", "error", err)
	}
}
