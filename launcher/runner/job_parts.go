package runner

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/runner/packages"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// jobParts are the parts of a job that is in a session. None of them refers to the [jobRun].
type jobParts struct {
	session *session.Session
	agent   *agent.Agent
	log     *slog.Logger
	runsDir string // holds the state directories of all runs

	work context.Context // context of the job's background work
	halt context.CancelFunc

	run      kind.Run        // all that differs between a gang and a sweep
	demand   *session.Demand // gets pilots for the job
	renting  *rentGuard      // stops renting if the job exceeds the limits of instances
	primary  *primary        // ends the job
	handover *handover       // lets another launcher take the job over

	remote   *inputs.Remote
	pipe     *pipedInput
	packages *packages.Server
	lists    *packages.Lists

	outputs  *results.Outputs
	siteOut  *siteOut // nil without "--out SITE:/PATH"
	follower *follow.Follower
	gateway  *gateway

	workers   *workerTracker
	pilots    *pilotNotices
	guests    *guestNotices
	losses    *lossNotices
	readiness *readinessTracker
}

// newParts creates and connects the parts of a job that enters the session. Their background work ends with ctx.
func (r *Runner) newParts(ctx context.Context, j *jobRun) jobParts {
	job := &j.job
	id := j.jobID
	emit := j.events.Emit
	needs := requirements(job, j.app)
	traits := j.plan.Traits()
	recorder := j.origin.recorder
	recordAndEmit := func(e record.EventData) {
		recorder.Observe(e)
		emit(e)
	}

	p := jobParts{
		session:  r.session,
		agent:    r.agent,
		log:      r.log,
		runsDir:  filepath.Dir(r.dir.Path),
		demand:   r.supply.Demand(id, job.Needs(), needs),
		handover: &handover{keys: r.keys, run: j.name, log: r.log},
		remote:   inputs.NewRemote(r.session.Hubs, emit),
		lists:    packages.NewLists(job, j.out.Path, recordAndEmit),
		gateway:  newGateway(j.name, job.Workers, job.ReversePorts, r.agent.ReportLimit),
		guests:   &guestNotices{sessionID: j.sessionID, emit: emit},
		losses:   &lossNotices{isSweep: job.Sweep != nil, emit: emit},
	}
	p.work, p.halt = context.WithCancel(progress.WithReporter(ctx, j.events.Progress))
	p.primary = newPrimary(id, r.agent, r.session.Closing, p.demand.End)
	p.pipe = &pipedInput{primary: p.primary, emit: emit}
	p.handover.possible = r.outlivesLauncher() && j.managed() && !job.Unlisted
	p.handover.isLocal = r.outlivesLauncher() && canAttachResults(job) && !slices.ContainsFunc(j.cfg.Sites, provision.IsRemote)

	p.renting = &rentGuard{
		startsOver: traits.Stateful && len(job.Checkpoint) == 0 && job.Channel == "",
		session:    r.session,
		agent:      r.agent,
		demand:     p.demand,
		emit:       emit,
	}

	p.packages = packages.NewServer(packages.Config{
		Job:     job,
		Sites:   j.cfg.Sites,
		Sized:   j.sized,
		Digests: func() *staging.DigestCache { return inputs.Digests(p.runsDir) },
		Offer:   func(set *staging.Set) { r.agent.Offer(id, set) },
		Emit:    recordAndEmit,
	})

	outputs := results.Config{
		Run:        j.name,
		Job:        id,
		Attachable: canAttachResults(job),
		Dir:        j.dir,
		Out:        j.out,
		Wanted:     job.OnlyOutputs(),
		InPlace:    job.InPlace,
		Copy:       job.InPlace && !r.session.Dedicated(), // the session's next job would see a new change time as an edit
		Holders:    holders{r.agent, r.session},
		Library:    r.agent.Library(),
		Events:     j.events,
		Log:        r.log,

		Sandboxed: job.Untrusted,
		Receiving: p.renting.receiving,
		Timers:    r.agent.System().Timers(),
	}
	if job.HasSiteOut() {
		p.siteOut = r.newSiteOut(j, outputs.Holders)
		outputs.Site = p.siteOut.dir
	}
	if job.Project != nil {
		outputs.Start = job.Project.Dir
	}
	continuesStreams := job.Resume && traits.Stateful
	if continuesStreams {
		outputs.Missing = func(a wire.Attempt, text string) { p.run.OutputMissing(a, text) }
	}
	p.outputs = results.NewOutputs(outputs)

	p.follower = follow.New(follow.Config{
		Timers:   r.agent.System().Timers(),
		Job:      job,
		Units:    j.results.Units(),
		ID:       id,
		Out:      j.out,
		Outputs:  p.outputs,
		Replicas: r.replicas,
		Leases:   j.cfg.leases(),
		Sites:    r.session.Sites,
		Peers:    func(ctx context.Context) []wire.Peer { return queryNode(ctx, r.agent, (*core.Node).Peers) },
		Silent:   r.silentAmong,
		Custody:  r.custodyAt,
		Emit:     emit,
		Log:      r.log,
	})

	p.run = j.results.Enter(p.work, kind.Env{
		ID:           id,
		Record:       j.record,
		Out:          j.out,
		Resumable:    p.handover.possible,
		OnlyCollects: j.endedAs != "",
		Ended:        p.primary.hasEnded.Load,
		Session:      r.session,
		Agent:        r.agent,
		Demand:       p.demand,
		Outputs:      p.outputs,
		Follower:     p.follower,
		Events:       j.events,
		Warnings:     j.warnings,
		Explainer:    j.explainer,
		Log:          r.log,
	})

	p.readiness = &readinessTracker{
		independent: !traits.Stateful,
		exceptions: func() []string {
			return append(offlineExceptions(job, traits, p.follower.HubLacksCheckpoints()), p.pipe.offlineExceptions()...)
		},
		awaitsPipe: p.pipe.isAwaited,
		conditions: func() []siteCondition { return r.siteConditions(job, p.demand) },
		over:       p.primary.ending,
		begin:      p.handover.begin,
		hasProgram: r.dir.HasKeptProgram,
		emit:       emit,
		sites:      make(map[string]*readiness),
	}

	p.workers = &workerTracker{
		cores:           job.Cores,
		earlierAttempts: j.earlierAttempts,
		kind:            p.run,
		demand:          p.demand,
		meter:           j.meter,
		gateway:         p.gateway,
		network:         &networkNotices{job: job, manySites: len(j.cfg.Sites) > 1, emit: emit},
		follower:        p.follower,
		out:             j.out,
		outputs:         p.outputs,
		readiness:       p.readiness,
		explainer:       j.explainer,
		warnings:        j.warnings,
		mounts:          j.mounts,
		begin:           p.handover.begin,
		emit:            recordAndEmit,
		log:             r.log,
		pilots:          make(map[wire.NodeID]wire.Peer),
	}

	p.pilots = &pilotNotices{
		needs:     needs,
		dedicated: r.session.Dedicated(),
		lease:     j.cfg.leases().Agent,
		exclude:   p.demand.Exclude,
		emit:      emit,
	}
	if !j.job.Unlisted {
		p.pilots.run = j.name
	}
	return p
}

// close stops serving the job's inputs and writes its last results. The job has left the session.
func (j *jobRun) close() {
	j.remote.Exports.End(timing.Background(j.agent.System().Timers()))
	j.remote.ReportTransfer(j.agent.Swarms().Progress(j.jobID), true)
	j.agent.Swarms().Withdraw(j.jobID)
	j.agent.Library().Drop(j.jobID)

	j.origin.wait() // it reads the snapshot of the inputs
	j.pipe.close(j.origin.recorder.AddInput)
	if j.siteOut != nil {
		j.siteOut.dir.Close()
	}
	j.losses.report()
	j.run.Close()
	j.lists.Wait()
	if err := j.late.Close(); err != nil {
		j.log.Warn("cannot remove the input snapshot", "error", err)
	}

	j.outputs.RestartFiles.Close()
	j.gateway.Close()
	j.follower.Close(j.session.Closing)
	j.outputs.Close()
}
