package runner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// This file has the handlers of the requests that pilots and hubs send about a job. Each checks that the peer may ask,
// and passes the request to a part of the job.

// jobRunBy returns the job of an attempt, or nil if the given pilot does not run that attempt.
func (r *Runner) jobRunBy(ctx context.Context, pilot wire.NodeID, key *wire.Key) *jobRun {
	granted := func(n *core.Node) bool {
		return n.Runs(key.Job, pilot, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt})
	}
	if !queryNode(ctx, r.agent, granted) {
		r.log.Warn("refused a stream for an attempt that the peer does not run", "peer", pilot.Short())
		return nil
	}
	return r.jobs.get(key.Job)
}

// mayRead reports whether a node may read the files of a job.
func (r *Runner) mayRead(ctx context.Context, id wire.JobID, node wire.NodeID) bool {
	return queryNode(ctx, r.agent, func(n *core.Node) bool { return n.MayRead(id, node) })
}

// serveChannel connects a worker's stream to the local program that listens on the job's channel socket.
func (r *Runner) serveChannel(ctx context.Context, st *transport.Stream, key *wire.Key) {
	from := st.Peer()
	j := r.jobRunBy(ctx, from.ID, key)
	if j == nil || j.job.Channel == "" {
		return
	}

	program, err := system.DialUnix(ctx, j.job.Channel)
	if err != nil {
		return // the local program has exited
	}
	defer program.Close()

	hello := access.ChannelWorker{Rank: int(key.Rank), Attempt: int(key.Attempt), Site: from.Site, Host: r.supply.Peer(from.ID).Name}
	if wire.WriteValue(program, &hello) == nil {
		access.CopyChannel(ctx, st, program)
	}
}

// serveStdin sends a piped standard input to the pilot that runs the job's worker.
func (r *Runner) serveStdin(ctx context.Context, st *transport.Stream, want *wire.StdinWanted) {
	if r.jobRunBy(ctx, st.Peer().ID, &want.Key) == nil {
		return
	}
	r.jobs.with(ctx, want.Key.Job, func(ctx context.Context, j *jobRun) { j.pipe.serve(ctx, st, want.Offset) })
}

// serveInputs reads the input files of a job from Zorilla's sbatch when the job starts, and sends the name
// of the resulting file set to the pilot that runs the job. See [inputs.Late].
func (r *Runner) serveInputs(ctx context.Context, st *transport.Stream, key *wire.Key) {
	j := r.jobRunBy(ctx, st.Peer().ID, key)
	if j == nil || !j.job.Submitted() {
		return
	}

	agent.AnswerWithSet(ctx, st, func() (name staging.Name, err error) {
		err = results.ErrRunEnded
		r.jobs.with(context.Background(), key.Job, func(ctx context.Context, j *jobRun) { name, err = j.late.Get(ctx, key.Attempt) })
		return name, err
	})
}

// servePackages sends a pilot the name of the file set that holds a job's packages for the pilot's
// platform.
func (r *Runner) servePackages(ctx context.Context, st *transport.Stream, want *wire.PackagesWanted) {
	shared := false
	if err := r.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { shared = n.MayRead(want.Job, st.Peer().ID) }); err != nil {
		return
	}
	j := r.jobs.get(want.Job)
	if j == nil || !shared {
		transport.Reply(st, &wire.Packages{Error: "the job has no packages for this node"})
		return
	}

	agent.AnswerWithSet(ctx, st, func() (staging.Name, error) {
		site := st.Peer().Site
		set, err := j.packages.ForPilot(j.work, site, want)
		if err != nil {
			return staging.Name{}, cmp.Or(context.Cause(j.work), err)
		}

		if layer := j.job.Packages.UsedAt(site).Named(want.Layer); !layer.IsFallback() { // a fallback has its own note
			j.lists.Installing(j.work, site, layer)
		}
		return set, nil
	})
}

// serveInventory receives a pilot's report of a layer that it has installed.
func (r *Runner) serveInventory(ctx context.Context, st *transport.Stream, report *inventory.Report) {
	pilot := st.Peer()
	accepted := false
	if r.mayRead(ctx, report.Job, pilot.ID) {
		r.jobs.with(ctx, report.Job, func(ctx context.Context, j *jobRun) {
			layer := j.job.Packages.UsedAt(pilot.Site).Named(report.Layer)
			if layer == nil || software.DescribePlatform(report.Platform) == "" {
				return
			}

			isNew, err := j.lists.Receive(ctx, st, layer, pilot.Site, report)
			if err != nil {
				r.log.Warn("cannot receive a list of packages", "peer", pilot.ID.Short(), "error", err)
			}
			if isNew {
				r.notePlatform(pilot.Site, report.Platform)
			}
			accepted = err == nil
		})
	}
	if !accepted {
		st.Reset()
		return
	}

	if !report.Waiting {
		r.installed.add(pilot.ID, report.Layer)
	}
	inventory.Confirm(st)
}

// notePlatform records a site's platform for later plans and runs.
func (r *Runner) notePlatform(site, platform string) {
	all := r.session.Sites()
	if i := slices.IndexFunc(all, func(s *sites.Site) bool { return s.Name == site }); i >= 0 {
		provision.NotePlatform(all[i], platform)
	}
}

// serveManagerFiles answers a hub's query for the file sets that the hub must cache to manage a job.
func (r *Runner) serveManagerFiles(ctx context.Context, from transport.Peer, q *hub.Query) *hub.Answer {
	var answer hub.Answer
	err := errors.New("this node is not a manager of the job")
	if r.mayRead(ctx, q.Job, from.ID) {
		r.jobs.with(ctx, q.Job, func(ctx context.Context, j *jobRun) { answer, err = j.answerHub(ctx, from, q) })
	}

	if err != nil {
		return &hub.Answer{Error: wire.Text(err.Error())}
	}

	if q.IsReport() {
		go r.awaitHubOrder(context.WithoutCancel(ctx), q.Job, from.Site) // the hub goes on caching meanwhile
	}
	return &answer
}

// awaitHubOrder tells a job's [readinessTracker] when the site's hub can submit pilots for the job.
func (r *Runner) awaitHubOrder(ctx context.Context, id wire.JobID, name string) {
	r.jobs.with(ctx, id, func(ctx context.Context, j *jobRun) {
		site := r.session.Site(name)
		if site == nil || !j.readiness.beginOrderWait(name) {
			return
		}

		site.AwaitHubOrder(ctx)
		if ctx.Err() == nil {
			j.readiness.ordered(name)
			j.readiness.report(time.Now())
		}
	})
}

// answerVersions handles a pilot's message about the live files or checkpoints of an attempt that it runs.
func (r *Runner) answerVersions(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error) {
	var id wire.JobID
	var of wire.Attempt
	switch m := m.(type) {
	case *wire.CheckpointWanted:
		id = m.Job
		of = m.Of
	case *wire.NewVersion:
		id = m.Job
		of = m.Of
	default:
		return wire.VersionReply{}, replica.ErrUnknownAttempt
	}

	running := func() bool {
		return queryNode(ctx, r.agent, func(n *core.Node) bool { return n.Runs(id, from.ID, of) })
	}
	j := r.jobs.get(id)
	if j == nil || !running() {
		return wire.VersionReply{}, replica.ErrUnknownAttempt
	}
	return j.follower.Answer(ctx, wire.Peer{ID: from.ID, Site: from.Site}, m, running)
}
