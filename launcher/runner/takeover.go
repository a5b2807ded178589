package runner

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"fmt"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A SavedJob is a sweep as its first launcher resolved it. Resolving the command again could give a
// different job, or fail, if the user has edited or removed files.
type SavedJob struct {
	Job workload.Job // the job, with its Sweep and Request fields cleared
	App runtimes.App

	inputs *snapshotIndex
}

// encodeSaved encodes the job for [ReadSavedJob].
func (j *jobRun) encodeSaved() ([]byte, error) {
	saved := SavedJob{Job: j.job, App: j.app}
	// Omit the sweep and the request, which are saved in a separate file.
	saved.Job.Sweep, saved.Job.Request = nil, workload.Request{}
	saved.Job.Unsent, saved.Job.Remarks, saved.Job.Warnings = nil, nil, nil
	saved.Job.OnEnd = "" // omit the --on-end command, which may contain a secret and is saved in a separate file
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(saved); err != nil {
		return nil, fmt.Errorf("save the state of the run: %w", err)
	}
	return b.Bytes(), nil
}

// ReadSavedJob returns the job of a sweep that can be taken over, with the inputs that it began
// with. The result is nil if the run has not saved them.
func ReadSavedJob(run record.RunInfo) *SavedJob {
	keys, err := record.ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	if err != nil {
		return nil
	}
	saved := new(SavedJob)
	if gob.NewDecoder(bytes.NewReader(keys.Sweeps[run.Header.Run].Command)).Decode(saved) != nil {
		return nil
	}
	if saved.inputs, err = readSnapshotIndex(filepath.Join(run.Path, snapshotIndexName)); err != nil {
		return nil
	}
	job := &saved.Job
	if job.Packages == nil {
		return saved
	}
	if now, err := software.Find(job.PackagesFrom); err == nil && now.Digest() == job.Packages.Digest() {
		job.Packages = append(now, job.Packages.Fallbacks()...)
		return saved
	}
	job.Packages.Delegate(func(_ context.Context, _ wire.Digest, platform string, _ []string) error { // the cache has the packages for the platforms seen so far
		return hint.Errorf(fmt.Errorf("the packages have changed since the run began, and the original ones are not cached for %s", platform),
			"restore the file that lists the packages")
	})
	return saved
}

// takeOver is [Run] for a sweep whose launcher was killed. It reopens the sweep's session, whose
// hubs and pilots may still be running. When ctx ends, it leaves them running again.
func takeOver(ctx context.Context, cfg Config, job workload.Job, opts Options, stop Stopper) Result {
	j := newJobRun(&cfg, cmp.Or(cfg.Killed, job.EarlierRun), job.EarlierRun, job, opts)
	if err := j.checkWithLimits(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	pilots := j.dedicatedPilots()
	if !j.sharesRecord() {
		pilots.Needs = cfg.Size.Needs() // the size that the previous launcher requested from the queues
	}
	notes := provision.SizeNotes(cfg.Sites, pilots.Needs)
	var rec *sessionRecord
	err := j.open(func() (err error) {
		rec, err = j.reopenRecords()
		return err
	})
	if err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer func() { j.release() }() // j changes with each pass
	var server *control.Server
	if !j.sharesRecord() {
		defer func() { rec.closeRecord(server) }()
	}
	j.announce(notes)

	r, err := newRunner(ctx, cfg, pilots, rec, newJobTable())
	if err != nil {
		j.closeSweep()
		return j.abandon(err)
	}
	// Also open the session's control socket, because the message about a lost login names the session's
	// run.
	if !j.sharesRecord() {
		server, err = r.serveControl(rec.dir, j.cancel, nil)
		if err != nil {
			r.leave()
			j.closeSweep()
			return j.abandon(err)
		}
	}
	j, end, err := r.executeLast(ctx, j, stop)
	switch {
	case ctx.Err() != nil && !j.isOver.Load(), end.Outcome == "":
		r.leave()
		return j.abandon(err)
	case len(rec.keys.Sweeps) > 1:
		return r.leaveAfter(j, end, err)
	}
	result := r.downAfter(j, end, err, stop)
	if !j.sharesRecord() && !result.Resumable {
		rec.emitEnd(nil)
	}
	return result
}

// reopenRecords opens the previous launcher's records of the session and of the job. It restores the
// identity of the job, and the sites that were added to the session.
func (j *jobRun) reopenRecords() (*sessionRecord, error) {
	events := j.opts.Events
	if !j.sharesRecord() {
		events = func(e record.Event) {
			switch d := e.Data.(type) {
			case record.RunEnded, record.Transferred: // these describe the whole session
			case record.SiteChanged:
				j.events.Emit(withoutCosts(d))
			default:
				j.events.Emit(d)
			}
		}
	}
	rec, added, err := reopenRecord(j.cfg, j.sessionID, j.name, events)
	if err != nil {
		return nil, err
	}
	j.cfg.Sites = append(j.cfg.Sites, added...)
	saved := rec.keys.Sweeps[j.name]
	j.jobID = saved.Job
	j.secret = saved.Secret
	j.job.Env = saved.Env
	j.job.Stdin, j.job.StdinFrom = j.job.Path(saved.Stdin), nil
	j.record, j.events = rec.dir, rec.events
	j.largeArgs, err = largeArguments(&j.job)
	if err == nil && !j.sharesRecord() {
		j.record, err = rec.state.TakeOver(j.name)
		if err == nil {
			j.events = record.NewEmitter(j.name, j.record.Journal, j.opts.Events)
		}
	}
	if err != nil {
		rec.closeRecord(nil)
		return nil, err
	}
	if earlier := j.record.Journal.Report().Sweep; earlier != nil && j.sweep != nil {
		j.sweep.verified = earlier.Verification
	}
	return rec, nil
}

// abandon returns the result of a take-over that was interrupted or has failed. The sites keep their
// results for the next launcher.
func (j *jobRun) abandon(err error) Result {
	j.resumable = true
	j.events.Close()
	if err == nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil)
	}
	return j.refuse(record.OutcomeSites, record.ExitSites, err)
}

// leaveAfter ends one sweep of a killed session. It leaves the sites running for the session's other
// sweeps.
func (r *Runner) leaveAfter(j *jobRun, end core.JobEnded, err error) Result {
	j.stop(record.OutcomeInterrupted, false) // has no effect if the job has ended
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.Now().Add(haltTimeout)
	for j.knownToNode() && time.Now().Before(deadline) {
		<-ticker.C
	}
	r.leave()
	j.resumable = end.Outcome == record.OutcomeSites
	if !j.resumable {
		r.forgetSweep(j.name)
	}
	return j.conclude(end, err, nil)
}
