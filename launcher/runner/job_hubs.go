package runner

import (
	"context"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub"
)

// managed reports whether some site can continue the job while this machine is offline.
func (j *jobRun) managed() bool {
	hasManager := func(site *sites.Site) bool { return provision.TraitsOf(site).Managed }
	return !j.plan.Traits().NeedsLauncher && slices.ContainsFunc(j.cfg.Sites, hasManager)
}

// answerHub handles a query from a hub that prepares to manage the job: its report of the files that it has, or its
// request for the inputs of tasks or for packages.
func (j *jobRun) answerHub(ctx context.Context, from transport.Peer, q *hub.Query) (a hub.Answer, err error) {
	site := from.Site
	switch {
	case q.IsReport():
		j.run.AwaitSaved(ctx) // the user may switch the machine off as soon as the site is reported as ready
		j.follower.Checkpoints.AwaitDepot(ctx, site)
		j.readiness.answered(site, from.ID, q.Cached, wire.Text(q.Trouble))

	case len(q.Tasks) > 0:
		ranges := make([]wire.Range, len(q.Tasks))
		for i, index := range q.Tasks {
			ranges[i] = wire.Range{First: index, Count: 1}
		}
		a.Inputs, err = j.run.TaskInputs(ctx, ranges)

	default:
		a.Packages, err = j.packages.ForHub(ctx, site, q)
	}
	return a, err
}
