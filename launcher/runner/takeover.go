package runner

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A SavedJob is a job as its first launcher resolved it. Resolving the command again could give a
// different job, or fail, if the user has edited or removed files.
type SavedJob struct {
	Job workload.Job // the job, with its Sweep and Request fields cleared
	App runtimes.App

	inputs *snapshotIndex
}

// canBeTakenOver reports whether another launcher could take the job over.
func (j *jobRun) canBeTakenOver() bool { return j.keys != nil && j.managed() && !j.job.Unlisted }

// prepareTakeOver saves the state that this launcher's successor could not derive from the command. In a successor,
// it adds the state of the earlier launchers to spec.
func (j *jobRun) prepareTakeOver(spec *job.Spec) error {
	if !j.canBeTakenOver() {
		return nil
	}
	spec.Epoch = j.keys.Epoch
	if j.sweep != nil && !isLaterPass(j) {
		spec.Sweep.Earlier = j.session.EarlierSites()
	}

	if j.job.Resume {
		if j.keys.Jobs[j.name].Packages != j.job.Packages.Digest() {
			j.events.Emit(record.Warned{Text: "the packages have changed since the run began, and new pilots will get the new versions"})
		}
		if j.sweep == nil {
			j.gang.restore(j, spec)
		}
		return nil
	}

	command, err := j.encodeSaved()
	if err != nil {
		return err
	}
	saved := record.SavedJob{
		Job:      j.jobID,
		Sweep:    j.sweep != nil,
		Env:      j.job.Env,
		Stdin:    j.job.Stdin,
		Packages: j.job.Packages.Digest(),
		Command:  command,
		Secret:   j.secret,
	}
	if j.sweep != nil {
		return j.keys.Add(j.name, saved)
	}
	j.gang.saveSoon(j, saved, spec.Program.SiteInputs)
	return nil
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

// ReadSavedJob returns the job of a run that can be taken over, with the inputs that it began
// with. The result is nil if the run has not saved them.
func ReadSavedJob(run record.RunInfo) *SavedJob {
	keys, err := record.ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	if err != nil {
		return nil
	}
	saved, entry := new(SavedJob), keys.Jobs[run.Header.Run]
	if gob.NewDecoder(bytes.NewReader(entry.Command)).Decode(saved) != nil {
		return nil
	}
	if saved.inputs, err = readSnapshotIndex(snapshotPath(run.Path, snapshotIndexName, entry.Sweep)); err != nil {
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

// takeOver is [Run] for a job whose launcher was killed. It reopens the job's session, whose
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

	// A gang would wait for the silent sites, and then give up their workers.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch, stopWatching := context.WithCancel(ctx)
	var watching sync.WaitGroup
	var loginErr error
	if j.sweep == nil {
		watching.Go(func() {
			if loginErr = r.awaitFailedLogins(watch); loginErr != nil {
				cancel()
			}
		})
	}
	j, end, err := r.executeLast(ctx, j, stop)
	stopWatching()
	watching.Wait()

	switch {
	case ctx.Err() != nil && !j.isOver.Load(), end.Outcome == "":
		r.leave()
		return j.abandon(cmp.Or(loginErr, err))
	case len(rec.keys.Jobs) > 1:
		return r.leaveAfter(j, end, err)
	}
	result := r.downAfter(j, end, err, stop)
	if !j.sharesRecord() && !result.Resumable {
		rec.emitEnd(nil)
	}
	return result
}

// awaitFailedLogins returns an error once every site of the earlier launcher has failed, and none of their nodes is
// connected. It returns nil when ctx ends.
func (r *Runner) awaitFailedLogins(ctx context.Context) error {
	for backoff.Sleep(ctx, time.Second) {
		names, peers := r.session.EarlierSites(), queryNode(ctx, r.agent, (*core.Node).Peers)
		var failures []error
		for _, name := range names {
			site := r.session.Site(name)
			connected := slices.ContainsFunc(peers, func(p wire.Peer) bool { return p.Site == name })
			if site != nil && site.Failure() != nil && !connected {
				failures = append(failures, site.Failure())
			}
		}
		if len(names) > 0 && len(failures) == len(names) && ctx.Err() == nil {
			return errors.Join(failures...)
		}
	}
	return nil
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
	saved := rec.keys.Jobs[j.name]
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

// leaveAfter ends one job of a killed session. It leaves the sites running for the session's other
// jobs.
func (r *Runner) leaveAfter(j *jobRun, end core.JobEnded, err error) Result {
	j.stop(record.OutcomeInterrupted, false) // has no effect if the job has ended
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.Now().Add(haltTimeout)
	for j.knownToNode() && time.Now().Before(deadline) {
		<-ticker.C
	}
	r.leave()
	j.resumable = end.Outcome == record.OutcomeSites && j.mayHaveResultsAtSites()
	if !j.resumable {
		r.forgetJob(j.name)
	}
	return j.conclude(end, err, nil)
}

// mayHaveResultsAtSites reports whether another launcher could still finish a job that has failed because of its
// sites. For a gang that is true only after a take-over, which may have failed to log in.
func (j *jobRun) mayHaveResultsAtSites() bool {
	return j.sweep != nil || j.job.Resume && j.gang.unfinished(j.job.Workers)
}
