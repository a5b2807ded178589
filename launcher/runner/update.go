package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/sweep"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// This file implements "zorilla update". An update is checked as a whole, saved for the next launcher, and only then applied.

// errNotSteerable makes the client try again.
var errNotSteerable = &control.Error{Code: control.CodeBusy, Message: "the run is starting or ending"}

// update implements [control.RunActions].Update for the job of the named run, or for the session if run is empty.
func (r *Runner) update(ctx context.Context, run string, u control.Update, client *control.Stream) (reply control.UpdateReply, err error) {
	select {
	case r.updating <- struct{}{}:
	case <-ctx.Done():
		return reply, ctx.Err()
	}
	reply.Changes, err = r.applyUpdate(ctx, run, u, client)
	<-r.updating
	if err != nil {
		return reply, err
	}

	reply.Unaware = sweep.AwaitConfirmation(ctx, r.unawareSites)
	return reply, nil
}

// applyUpdate checks an update and applies it. The caller holds r.updating.
func (r *Runner) applyUpdate(ctx context.Context, run string, u control.Update, client *control.Stream) (done []record.RunUpdated, err error) {
	j, err := r.steerable(run)
	if err != nil {
		return nil, err
	}
	replaced := r.renameRetried(u.Add)
	changes, err := r.checkUpdate(j, u)
	if err != nil {
		return nil, control.BadRequest(err)
	}
	for _, drop := range replaced {
		if !slices.Contains(changes, drop) {
			changes = append(changes, drop)
		}
	}

	// The other changes may rely on the new sites, so they are made only if the logins succeed.
	if len(u.Add) > 0 {
		workers := 0
		if u.Jobs != nil {
			workers = sweep.Workers(j.job.Sweep, *u.Jobs)
		}
		r.session.ExpectWorkers(workers)
		if err := r.addAndLogIn(ctx, u.Add, client); err != nil {
			return nil, err
		}
	}
	if len(u.Drop) > 0 {
		if err := r.awaitFirstPilots(ctx, u.Add); err != nil {
			return nil, err
		}
	}
	for _, site := range u.Add {
		done = append(done, record.RunUpdated{Change: record.ChangeAddSite, Site: site.Name})
	}

	if err := r.keys.SaveUpdate(run, changes); err != nil {
		return nil, err
	}

	for _, c := range changes {
		if c.Change == record.ChangeJobs {
			j.events.Emit(c)
			r.limitWorkers(j, c.Count)
		} else {
			r.events.Emit(c)
			r.changeSite(c)
		}
	}
	return append(done, changes...), nil
}

// steerable returns the job of a run, or nil if run is empty. It fails unless the job or the session accepts changes now.
func (r *Runner) steerable(run string) (*jobRun, error) {
	if closed(r.stopping) || r.session.Closing() {
		return nil, errNotSteerable
	}
	if run == "" {
		return nil, nil
	}
	for _, j := range r.jobs.all() {
		if j.name == run && j.submitted.Load() && !j.primary.ending() {
			return j, nil
		}
	}
	return nil, errNotSteerable
}

// checkUpdate checks an update, and returns its changes other than added sites. The job is nil for an update of the session.
func (r *Runner) checkUpdate(j *jobRun, u control.Update) (changes []record.RunUpdated, err error) {
	if err := r.mayChangeSites(j); err != nil && u.ChangesSites() {
		return nil, err
	}
	isOtherVersion := u.Version != "" && u.Version != r.cfg.Version
	if isOtherVersion && len(u.Add) > 0 {
		return nil, fmt.Errorf("it runs zorilla %s, but this command is zorilla %s", r.cfg.Version, u.Version)
	}
	for _, site := range u.Add {
		if err := r.checkAdded(j, site); err != nil {
			return nil, gat.AtSite(site.Name, err)
		}
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(u.Drop))) {
		if err := r.checkDropped(name, u); err != nil {
			return nil, gat.AtSite(name, err)
		}
		changes = append(changes, record.RunUpdated{Change: record.ChangeDropSite, Site: name})
	}

	for _, name := range slices.Sorted(maps.Keys(u.Pilots)) {
		change, err := r.checkPilots(j, name, u)
		if err != nil {
			return nil, gat.AtSite(name, err)
		}
		changes = append(changes, change)
	}

	switch {
	case u.Jobs == nil: // the limit stays
	case j == nil:
		return nil, hint.Errorf(errors.New("-j applies to a sweep, and not to its session"), "name the sweep's run, which zorilla ps lists")
	case j.job.Sweep == nil:
		return nil, errors.New("it is not a sweep, so its number of workers cannot change")
	case *u.Jobs < 0:
		return nil, errors.New("-j must not be negative")
	default:
		changes = append(changes, record.RunUpdated{Change: record.ChangeJobs, Count: sweep.Workers(j.job.Sweep, *u.Jobs)})
	}
	return changes, nil
}

// mayChangeSites returns an error unless the sites belong to the run j, or to a session that takes jobs if j is nil.
func (r *Runner) mayChangeSites(j *jobRun) error {
	switch {
	case r.session.Dedicated():
		return nil
	case r.resumed != "":
		return errors.New("its sites belong to a session that was killed")
	case j != nil:
		return hint.Errorf(errors.New("its sites belong to a session"), "name the session instead: zorilla update %s", r.dir.Name)
	}
	return nil
}

// limitWorkers sets the number of a sweep's workers. The caller holds r.updating.
func (r *Runner) limitWorkers(j *jobRun, workers int) {
	j.limit.Store(int64(workers))
	r.agent.Do(func(now mono.Instant, n *core.Node) { core.LimitWorkers(n, now, j.jobID, workers) })
	j.demand.SetWorkers(workers)
	if r.session.Dedicated() {
		r.session.SetWorkers(workers)
	} else {
		r.session.FollowSweeps()
	}
}

// limitOf returns j.limit, after any update that is in progress.
func (r *Runner) limitOf(j *jobRun) int {
	r.updating <- struct{}{}
	defer func() { <-r.updating }()
	return int(j.limit.Load())
}

// unawareSites returns the sorted names of the sites that do not know the present limits.
func (r *Runner) unawareSites(ctx context.Context) []string {
	unaware := append(queryNode(context.WithoutCancel(ctx), r.agent, core.SitesUnawareOfLimits), r.session.UnawareHubs()...)
	slices.Sort(unaware)
	return slices.Compact(unaware)
}
