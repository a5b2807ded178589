package runner

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/packages"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// submit reads the inputs and submits the job to the launcher's node.
func (j *jobRun) submit(ctx context.Context) error {
	if err := j.openStdin(ctx); err != nil {
		return &inputs.UsageError{Err: err}
	}
	given := j.job.Inputs
	downloaded, err := j.remote.Download(ctx, given)
	if err != nil {
		return err
	}
	j.job.Inputs = downloaded

	// Take the snapshot of the inputs before the other slow steps, because the user may continue to edit
	// the files.
	set, err := j.offerInputs(ctx, given)
	if err != nil {
		return err
	}

	j.renting.checkInputs(set)
	j.renting.checkSessionSize(j.job.Needs())
	if err := j.siteOut.open(ctx); err != nil {
		return err
	}
	if err := j.withdrawAtSite(ctx); err != nil {
		return err
	}
	packages.LearnPlatforms(ctx, &j.job, j.cfg.Sites, j.session.Supply, j.agent)
	if err := j.packages.Prepare(ctx); err != nil {
		return &inputs.UsageError{Err: err}
	}
	if err := j.remote.Export(ctx, &j.job); err != nil {
		return err
	}

	spec := j.spec(set)
	j.run.Specify(&spec)
	if err := j.prepareTakeOver(&spec); err != nil {
		return err
	}

	if err := j.startPrimary(ctx, spec); err != nil {
		return err
	}

	j.lists.ReportInPlace(j.cfg.Sites)
	j.run.ReportDemand()
	j.session.Enlarge()
	j.demand.Open()
	j.submitted.Store(true)
	if j.laterPass {
		return nil
	}

	standby := sites.NamesOf(j.cfg.Sites, func(s *sites.Site) bool { return provision.TraitsOf(s).Deferred })
	readsPipe := j.job.StreamsStdin && !j.job.Resume
	j.events.Emit(record.JobSubmitted{Standby: standby, Piped: readsPipe})
	if readsPipe {
		j.pipe.watch(j.work, j.handover.possible)
	}
	if j.job.Guests {
		j.guests.announce(j.mayGetGuests(j.session.Requests()), len(j.session.Guests.List().Invitations) > 0)
	}
	return nil
}

// prepareTakeOver saves the state that this launcher's successor could not derive from the command. In a successor,
// it adds the state of the earlier launchers to spec.
func (j *jobRun) prepareTakeOver(spec *job.Spec) error {
	h := j.handover
	if h.isLocal {
		j.saveLocal()
	}
	if !h.possible {
		return nil
	}
	spec.Epoch = h.keys.Epoch

	if j.job.Resume {
		if h.keys.Jobs[j.name].Packages != j.job.Packages.Digest() {
			j.events.Emit(record.Warned{Text: "the packages have changed since the run began, and new pilots will get the new versions"})
		}
		j.run.Restore(spec)
		return nil
	}

	saved, err := newSavedJob(j)
	if err != nil {
		return err
	}

	// A gang saves its inputs while it runs. A successor that lacks them cannot continue the job, but it can download
	// the results. See TestSessionIsKilledAtFirstStart.
	if !saved.Sweep {
		early := saved
		early.Ended = job.Sites
		if err := h.register(early); err != nil {
			h.log.Warn("cannot save the job before its start", "error", err) // the next write returns its error
		}
	}
	return j.run.Save(spec, func() error { return h.register(saved) })
}

// saveLocal lets a later launcher download the results of a job that runs only on this machine. The job does not depend
// on that, so a failure does not stop it.
func (j *jobRun) saveLocal() {
	saved, err := newSavedJob(j)
	saved.Begun = true
	saved.Ended = job.Sites
	if err == nil {
		err = j.handover.keys.Add(j.name, saved)
	}
	if err != nil {
		j.log.Warn("cannot save the job before its start", "error", err)
	}
}

// startPrimary makes the launcher's node the job's primary.
func (j *jobRun) startPrimary(ctx context.Context, spec job.Spec) error {
	limit := int(j.limit.Load())
	isUpdated := limit > 0 || len(j.handover.keys.SiteUpdates()) > 0
	answer := make(chan error, 1)
	err := j.agent.Call(ctx, func(now mono.Instant, n *core.Node) {
		collected, startErr := j.run.Start()
		for _, e := range collected {
			j.workers.changed(e)
		}
		answer <- errors.Join(startErr, n.Submit(now, spec))
		if isUpdated { // pilots may have missed the change, and have more workers than they may now
			counts, _ := n.Job(j.jobID)
			core.LimitWorkers(n, now, j.jobID, min(counts.Want, cmp.Or(limit, counts.Want)))
		}
	})
	if err != nil {
		return err
	}
	if err := <-answer; err != nil {
		return &inputs.UsageError{Err: err}
	}
	return nil
}

// offerInputs reads the inputs, takes a snapshot of them and offers the file set to pilots. A job from Zorilla's sbatch
// gets an empty set, because its inputs are read later; see [inputs.Late]. Given are the job's inputs before those with
// a URL were downloaded.
func (j *jobRun) offerInputs(ctx context.Context, given []workload.Input) (*staging.Set, error) {
	reader := &inputs.Reader{
		Job:          &j.job,
		App:          j.app,
		Arguments:    j.largeArgs,
		Remote:       j.mayRunElsewhere(),
		Group:        !j.plan.Traits().Rerunnable, // a rerun reports the changed files, so it needs a digest of each
		Dir:          j.dir,
		RunsDir:      j.runsDir,
		OutDir:       j.out.Path,
		Generate:     j.plan.Generate,
		Adapter:      inputs.NewAdapter(&j.job, inputs.ScriptCopies(j.dir)),
		Repositories: j.origin.repositories,
		Record:       j.origin.recorder.Inputs,
		InPlace:      j.inPlace,
		Emit:         j.events.Emit,
	}

	if j.job.Submitted() {
		node := j.agent
		id := j.jobID
		primary := j.primary
		offers := inputs.Offers{
			Add:    func(set *staging.Set) { node.Offer(id, set) },
			Remove: func(set *staging.Set) { node.Library().Remove(id, set) },
		}
		j.late = inputs.NewLate(reader, offers, func() { primary.stop(job.Interrupted, false) })
		return new(staging.Set), nil
	}

	if !reader.Remote {
		primary := j.primary
		reader.Lender = staging.NewLender(j.session.Loans(), j.jobID, func(err error) {
			primary.fail(hint.Errorf(err, "repeat the command to use the current version"))
		})
	}
	set, err := j.run.Freeze(ctx, reader)
	if err != nil {
		return nil, err
	}
	if reader.Repositories != nil {
		j.job.UsesGit = reader.Repositories().Used
	}
	j.outputs.SetCommonInputs(sync.OnceValue(func() results.Inputs { return commonInputs(reader, set, given) }))
	j.agent.Offer(j.jobID, set)
	return set, nil
}

// commonInputs returns where the originals of the inputs of all workers are. Set has those from this machine.
func commonInputs(reader *inputs.Reader, set *staging.Set, given []workload.Input) results.Inputs {
	listed := make(map[string]bool, set.Len())
	for f := range set.All() {
		listed[f.Path] = !inputs.IsInternal(f.Path)
	}
	for _, in := range given {
		if isURL := in.SHA256 != ""; isURL { // its file is in a cache, and is not the user's
			listed[path.Clean(in.Dst)] = false
		}
	}
	local := inputs.List(reader.Job, reader.App)
	all := results.Inputs{Local: staging.NewOriginals(local, reader.Excluded(), func(name string) bool { return listed[name] })}

	for _, in := range given {
		if in.Site == "" {
			continue
		}
		isFile := func(f sitefiles.File) bool { return f.Site == in.Site && f.Path.Path == in.Src && !f.IsDir }
		all.AtSite = append(all.AtSite, results.SiteInput{
			Site:   in.Site,
			Src:    in.Src,
			Path:   path.Clean(in.Dst),
			IsFile: slices.ContainsFunc(reader.Job.SiteFiles, isFile),
		})
	}
	return all
}

// spec returns the specification of the job for its primary, without the parts that depend on its kind.
func (j *jobRun) spec(set *staging.Set) job.Spec {
	want := &j.job
	requests := j.session.RequestsFor(want.Needs())
	p := wire.Program{
		Argv:             append([]string{filepath.Base(want.App)}, want.Args...),
		WorkerOptions:    want.WorkerOptions,
		Runtime:          j.app.Kind.String(),
		Java:             uint32(j.app.Java),
		Packages:         want.Packages.Wire(),
		SearchPaths:      want.SearchPaths,
		Software:         want.Software,
		Untrusted:        want.UntrustedDir,
		Root:             set.Root(),
		Times:            set.Name().Times,
		Size:             set.Size(),
		ReadOnly:         inputs.ReadOnly(want),
		SiteInputs:       j.remote.Exports.Inputs(),
		Holders:          []wire.NodeID{j.session.NodeID()},
		Swarm:            session.SwarmFrom(requests, want.Workers, j.mayGetGuests(requests)),
		Umask:            uint16(want.Umask),
		ShellLine:        want.ShellLine,
		Implied:          uint32(want.Implied),
		ImageDir:         want.ImageDir,
		UsesGit:          want.UsesGit,
		UsesPythonPath:   inputs.UsesPythonPath(want),
		MayRenameDir:     want.MayRenameDir,
		ProjectPath:      want.MountedPath(),
		InPlace:          want.InPlace,
		Locale:           want.Locale,
		LocaleCategories: want.LocaleCategories,
		TimeZone:         want.TimeZone,
		Stale:            exportedHere(want.Stale),
		Cores:            uint32(want.Cores),
		PerGPU:           want.PerGPU,
		Memory:           want.Memory,
		Walltime:         want.Walltime,
		Once:             want.Once,
		Ranks:            uint32(want.Ranks),
		Network:          network(want, j.cfg.Sites),
		ReversePorts:     j.gateway.reversePorts(j.session.NodeID()),
		Channel:          want.Channel != "",
		PipedStdin:       want.StreamsStdin,
	}

	if j.app.Kind == runtimes.Command {
		p.Argv[0] = want.App
	}
	if j.largeArgs.Size() > 0 {
		p.Argv = p.Argv[:1]
		p.Env = nil
		p.ArgumentsFile = inputs.ArgumentsName
	}
	if want.Project != nil {
		p.Dir = want.Project.Dir
		p.Argv[0] = cmp.Or(want.Project.App, p.Argv[0])
	}
	if j.siteOut != nil {
		p.Outputs = nil
		p.SiteOut = &wire.SiteOut{Site: want.SiteOut.Site, Wanted: wantedHere(want)}
	}
	if want.Script != nil {
		p.Script = &want.Script.Script
	}
	if want.Stdin != "" {
		p.Stdin = inputs.StdinName
	}

	leases := j.cfg.leases()
	shortest, _ := leases.Range(j.cfg.Sites)
	spec := job.Spec{
		ID:        j.jobID,
		Want:      want.Workers,
		Min:       want.Min,
		Needs:     requirements(want, j.app),
		Program:   p,
		OnFailure: want.OnFailure,
		Retries:   want.Retries,
		Lease:     leases.Agent,
		Alone:     leases.Worker,
		Shortest:  shortest,
		GangWait:  want.GangWait,
	}

	// A job on this machine alone gets no manager. Without these terms, no hub would offer it the results of a dead pilot.
	acceptsInherited := j.handover.isLocal && !want.Guests && !j.plan.Traits().NeedsLauncher
	if j.managed() || acceptsInherited {
		spec.Managers = func(site string) job.Terms { return j.session.Terms(site, j.demand) }
	}
	return spec
}

// exportedHere returns the names of those variables that this process has, and that its pilots may thus have inherited.
func exportedHere(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, isSet := os.LookupEnv(name)
		return !isSet
	})
}
