package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// queue records the description of a queueing system and checks the site's settings against it. It returns
// the site as changed by [Options.Complete].
func (c *SiteCheck) queue(site *sites.Site, o Options, info gat.QueueInfo, err error) *sites.Site {
	switch {
	case errors.Is(err, gat.ErrCannot):
		info = gat.QueueInfo{Scheduler: provision.TraitsOf(site).Scheduler}
		c.note("%s", hint.Add("this scheduler does not report its queues and limits",
			"to submit a test job, run "+deepCommand(site)))
	case err != nil:
		c.fail("%w", gat.WithoutSite(site.Name, err))
		return site
	}

	c.Queue = queueOf(info)
	for _, text := range info.Notes {
		c.note("%s", text)
	}
	if o.Complete != nil {
		completed, err := o.Complete(site, c.Queue)
		if err != nil {
			c.fail("%w", err)
			return site
		}
		site = completed
	}

	c.checkQueueSettings(site, info)
	return site
}

// deepCommand returns the command that runs a test job at the site.
func deepCommand(site *sites.Site) string {
	return sites.Command("zorilla sites check --deep", site.File)
}

func queueOf(info gat.QueueInfo) *QueueCheck {
	q := &QueueCheck{Scheduler: info.Scheduler, Version: info.Version, AccountNeeded: info.AccountNeeded, Accounts: info.Accounts}
	for _, s := range info.Queues {
		q.Queues = append(q.Queues, QueueLimit{Name: s.Name, Default: s.Default, Walltime: s.MaxWalltime.Seconds(), Nodes: s.Nodes,
			Free: s.FreeSlots, Slots: s.Slots, State: s.State, Usable: s.Usable, Reason: s.Why})
	}
	return q
}

// checkQueueSettings checks that the site's queue, account and wall time are acceptable to the scheduler.
func (c *SiteCheck) checkQueueSettings(site *sites.Site, info gat.QueueInfo) {
	if info.AccountNeeded && site.Account == "" {
		advice := "add --set " + site.Name + ".account=NAME"
		if len(info.Accounts) > 0 {
			advice += "; your accounts there: " + strings.Join(info.Accounts, ", ")
		}
		c.fail("%s", hint.Add("jobs need an account", advice))
	}
	mayNeedAccount := site.Kind.Queue == wire.Slurm && len(info.Accounts) > 0 && !info.AccountNeeded
	if mayNeedAccount && site.Account == "" {
		c.warn("%s", hint.Add("Slurm does not report whether jobs must name one of your accounts",
			"add "+sites.SetFlag(site.Name, "account", "NAME")+", or submit a test job with "+deepCommand(site)))
	}
	if site.Account != "" && len(info.Accounts) > 0 && !slices.Contains(info.Accounts, site.Account) {
		c.fail("%s", hint.Add(fmt.Sprintf("you cannot use the account %q", site.Account),
			fmt.Sprintf("add --set %s.account=NAME; your accounts there: %s", site.Name, strings.Join(info.Accounts, ", "))))
	}

	if len(info.Queues) == 0 {
		return
	}

	q, ok := chosenQueue(site, info)
	if longer, moves := provision.AutomaticQueue(info, provision.SampleJob(site).Resources); moves {
		c.note("runs use the queue %s, because the default queue %s allows only %s", longer.Name, q.Name, format.FormatDuration(q.MaxWalltime))
		q = longer
	}

	switch {
	case !ok && site.Queue == "" && !slices.ContainsFunc(info.Queues, func(q gat.QueueState) bool { return q.Usable }):
		c.fail("none of the queues accepts your jobs")
	case !ok && site.Queue == "":
		return // no default queue is known, so the scheduler chooses one at submission
	case !ok && strings.ContainsAny(site.Queue, ",@"):
		return // a list or a part of a queue, which only the scheduler can check
	case !ok:
		names := queueNames(info)
		near := cmp.Or(format.Nearest(site.Queue, names), "NAME")
		c.fail("%s", hint.Add(fmt.Sprintf("the queue %q does not exist", site.Queue),
			fmt.Sprintf("add %s; the queues there: %s", sites.SetFlag(site.Name, "queue", near), strings.Join(names, ", "))))
	case !q.Usable:
		c.fail("the queue %s cannot be used: %s", q.Name, cmp.Or(q.Why, q.State, "the scheduler gives no reason"))
	case q.MaxWalltime > 0 && site.Walltime > q.MaxWalltime:
		c.fail("%s", hint.Add(fmt.Sprintf("walltime is %s, but the queue %s allows at most %s", format.FormatDuration(site.Walltime), q.Name, format.FormatDuration(q.MaxWalltime)),
			fmt.Sprintf("add --set %s.walltime=%s", site.Name, format.FormatDuration(q.MaxWalltime))))
	case q.Nodes > 0 && site.Shape == gat.Multi && site.Pilots > q.Nodes:
		c.fail("%s", hint.Add(fmt.Sprintf("the site requests a job of %d nodes, but the queue %s has only %d", site.Pilots, q.Name, q.Nodes),
			fmt.Sprintf("add --set %s.pilots=%d", site.Name, q.Nodes)))
	}

	if ok && q.MaxWalltime > 0 && site.Walltime == 0 {
		c.note("walltime is not set, so pilots get the default of the queue %s, which allows at most %s", q.Name, format.FormatDuration(q.MaxWalltime))
	}
}

// chosenQueue returns the queue that the site names, or else the default queue.
func chosenQueue(site *sites.Site, info gat.QueueInfo) (gat.QueueState, bool) {
	for _, q := range info.Queues {
		if site.Queue == q.Name || (site.Queue == "" && q.Default) {
			return q, true
		}
	}
	return gat.QueueState{}, false
}

func queueNames(info gat.QueueInfo) (names []string) {
	for _, q := range info.Queues {
		names = append(names, q.Name)
	}
	return names
}

// checkShared reports where results wait at a cluster, and how the pilot binary reaches the compute nodes, as far as that is
// known without running a job.
func (c *SiteCheck) checkShared(ctx context.Context, site *sites.Site, head *host.Host, f host.Facts) {
	traits := provision.TraitsOf(site)
	switch {
	case c.Queue == nil: // the scheduler's check has failed
		return
	case traits.OnlySubmits, !traits.Shell:
		c.note("%s", provision.DescribeUpload(site, "the pilot"))
		return
	case f.Platform == "": // the head node's check has failed
		return
	}

	plan := provision.PlanShared(site, &f)
	place, found, why := usablePlace(ctx, plan, head, f)
	c.Queue.Shared = place
	switch {
	case plan.StartsPilots && place == "":
		c.fail("%w", gat.WithoutSite(site.Name, provision.NoSharedError(site.Name, why)))
		return
	case plan.HoldsToken && place == "":
		c.fail("%w", gat.WithoutSite(site.Name, provision.NoTokenFileError(site.Name, why)))
		return
	case plan.StartsPilots:
		c.note("pilots are started from %s", place)
	default:
		c.note("%s", provision.DescribeUpload(site, "the pilot"))
	}

	isUnnamedHome := found.InHomeDir && !plan.IsScratch && site.Shared == ""
	switch {
	case traits.NeedsPublicHub: // no results wait at the site
	case place == "" && site.Shared != "": // the user has chosen that
		c.note("%s", provision.ResultsRisk(site, why))
	case place == "":
		c.warn("%s", hint.Add(provision.ResultsRisk(site, why), provision.SharedHint(site.Name)))
	case isUnnamedHome:
		c.note("%s", hint.Add(fmt.Sprintf("up to %s of results wait in %s until they are downloaded", bytesize.FormatPrecise(provision.HomeLimit), place),
			"for more, "+provision.SharedHint(site.Name)))
	default:
		c.note("results wait in %s until they are downloaded", place)
	}
}

// usablePlace returns the first place of a plan that a run could use, with its facts. If there is none, it returns the
// reason. The head node has the facts f.
func usablePlace(ctx context.Context, plan provision.SharedPlan, head *host.Host, f host.Facts) (place string, _ host.Facts, why error) {
	if plan.IsScratch {
		return path.Dir(f.Base), f, nil
	}

	why = plan.WhyNone
	for _, place := range plan.Places {
		h := &host.Host{Name: head.Name, Gat: head.Gat, Scratch: place, OnlyData: !plan.StartsPilots}
		f, why = h.Inspect(ctx)
		if why == nil && f.Base != "" {
			return place, f, nil
		}
		if why == nil {
			why = &host.UnusableError{Reasons: f.Refused}
		}
	}
	return "", host.Facts{}, why
}
