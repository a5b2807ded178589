package provision

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// hublessKind is a scheduler whose pilots join at a public hub. Either the site has no shell, as with GRAM,
// or its rules forbid processes and ports on the head node. The pilots also download their binary from that
// hub, unless they start from a shared directory.
type hublessKind struct{ queueKind }

func (hublessKind) traits(site *sites.Site) Traits {
	t := Traits{
		Remote:         true,
		Shell:          !site.Kind.NoShell,
		Scheduler:      site.Kind.Queue,
		MayQueue:       true,
		Managed:        true,
		Deferred:       site.After > 0,
		NeedsPublicHub: true,
		OnlySubmits:    sharedDir(site) == "" && !StartsFromHome(site),
	}
	if !t.Shell {
		t.pollEvery = time.Minute
	}
	return t
}

func (hublessKind) describe(p *sitePlanner) error {
	if !p.traits.OnlySubmits {
		return queueKind{}.describe(p)
	}
	if p.traits.Shell {
		p.step("log in to the head node with %s, only to find its platform and to run the scheduler's commands", p.logins())
		p.port("none on the head node")
		p.runs(probeScriptName)
	} else {
		p.step("connect to the scheduler with %s; the site has no head node", p.logins())
	}

	p.step("%s", DescribeUpload(p.site, p.binaryText()))
	p.mainStep("%s", noHubWarning)
	p.port("%s", directPort)
	return describeSubmission(p)
}

// inspectHead takes the place of [deployHead] at a site with [Traits].OnlySubmits. It
// assumes that the compute nodes have the platform of the head node, if there is one.
func inspectHead(ctx context.Context, s *Site) (*headNode, error) {
	h := noHead(s)
	if s.traits.Shell {
		head := &host.Host{Name: s.Name(), Gat: s.login.Head()}
		var facts host.Facts
		err := s.login.retry(ctx, head, "probing "+head.Name, func() (err error) {
			facts, err = head.Inspect(ctx)
			return err
		})
		if err != nil {
			return h, err
		}
		h.platform = facts.Platform
	}

	s.status.set(record.SiteStarting)
	return h, nil
}

// parallelSubmits limits the concurrent submissions to a site without a shell.
const parallelSubmits = 4

// submitSeparately submits n pilots to a site without a shell. There the join token is part of the job's
// description, which the middleware may store anywhere. Each job therefore gets its own token, which
// admits one node for each of its pilots. The [queueLoop] withdraws the token when it stops waiting for them.
func (d *queueDriver) submitSeparately(ctx, sctx context.Context, n int) (ids []gat.JobID, each int, err error) {
	_, spec := d.job(batch{pilots: n})
	jobs := make([][]gat.JobID, spec.Count)
	each = n / len(jobs)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelSubmits)

	for i := range jobs {
		group.Go(func() (err error) {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			t := newToken(wire.RolePilot, each)
			if jobs[i], _, err = d.trySubmit(ctx, sctx, batch{pilots: each}, t); len(jobs[i]) == 0 {
				d.tokens.Withdraw(t.Name)
			} else {
				d.call(func(l *queueLoop) { l.ownTokens[jobs[i][0]] = t.Name })
			}
			return err
		})
	}

	err = group.Wait()
	return slices.Concat(jobs...), each, err
}

// withdraw invalidates the join tokens of the given jobs, so that no new pilot can use them.
func (l *queueLoop) withdraw(ids []gat.JobID) {
	for _, id := range ids {
		if name, ok := l.ownTokens[id]; ok {
			l.d.tokens.Withdraw(name)
			delete(l.ownTokens, id)
		}
	}
}

// checkHubs replaces the queued jobs when all public hubs whose addresses they were given are gone. This
// happens with a cloud, whose next hub has a different address.
func (l *queueLoop) checkHubs() {
	d := l.d
	hubs := d.withPublicHubs(nil)
	allGone := len(l.hubs) > 0 && !slices.ContainsFunc(l.hubs, func(h string) bool { return slices.Contains(hubs, h) })
	if d.traits.NeedsPublicHub && allGone {
		l.queue.Outdate()
	}
	l.hubs = hubs
}
