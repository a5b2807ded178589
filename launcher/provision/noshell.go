package provision

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// noShellKind is a queueing system that only takes jobs, such as GRAM. It has no head node and
// therefore no hub.
type noShellKind struct{ queueKind }

func (noShellKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:         true,
		Scheduler:      site.Kind.Queue,
		MayQueue:       true,
		Managed:        true,
		Deferred:       site.After > 0,
		NeedsPublicHub: true,
		pollEvery:      time.Minute,
	}
}

func (noShellKind) describe(p *sitePlanner) error {
	p.step("connect to the scheduler by %s; there is no head node", p.logins())
	p.step("%s", DescribeUpload(p.site, p.binaryText()))
	p.step("%s", noHubWarning)
	p.port("%s", directPort)
	return describeSubmission(p)
}

// Bounds at a site without a shell.
const (
	parallelSubmits = 4
	emptyNoShell    = time.Minute // for our jobs to leave: its middleware polls the scheduler in turn
)

// submitApart submits n pilots to a site without a shell. There a token travels in the job's
// description, which the middleware stores as it likes. So each job gets a token of its own that
// admits only its pilots, once, and the loop withdraws it when it stops waiting for them.
func (b *queueSite) submitApart(ctx, sctx context.Context, n int) (ids []gat.JobID, each int, err error) {
	jobs := make([][]gat.JobID, b.job(n).Count)
	each = n / len(jobs)
	group, going := errgroup.WithContext(ctx)
	group.SetLimit(parallelSubmits)
	for i := range jobs {
		group.Go(func() (err error) {
			if err := going.Err(); err != nil {
				return err
			}
			t := newToken(wire.RolePilot, each)
			if jobs[i], _, err = b.trySubmit(ctx, sctx, each, t); len(jobs[i]) == 0 {
				b.r.deps.Signer.Withdraw(t.Name)
			} else {
				b.call(func(l *queueLoop) { l.ownTokens[jobs[i][0]] = t.Name })
			}
			return err
		})
	}
	err = group.Wait()
	return slices.Concat(jobs...), each, err
}

// withdraw lets no more pilots join with the tokens of these jobs.
func (l *queueLoop) withdraw(ids []gat.JobID) {
	for _, id := range ids {
		if name, ok := l.ownTokens[id]; ok {
			l.r.deps.Signer.Withdraw(name)
			delete(l.ownTokens, id)
		}
	}
}

// checkHubs has the jobs replaced when no hub that they know is left: a cloud's next one has another address.
func (l *queueLoop) checkHubs() {
	hubs := l.r.withPublicHubs(nil)
	if l.b.head == nil && len(l.hubs) > 0 && !slices.ContainsFunc(l.hubs, func(h string) bool { return slices.Contains(hubs, h) }) {
		l.queue.Outdate()
	}
	l.hubs = hubs
}
