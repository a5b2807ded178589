package check

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// queue records the description of a queueing system and checks the site's settings against it. It returns
// the site as changed by [Options.Complete].
func (c *SiteCheck) queue(site *sites.Site, o Options, info gat.QueueInfo, err error, f host.Facts, about surroundings) *sites.Site {
	switch {
	case errors.Is(err, gat.ErrCannot):
		info = gat.QueueInfo{Scheduler: provision.TraitsOf(site).Scheduler}
		c.note("the queueing system cannot be asked about itself; a job tells")
	case err != nil:
		c.wrong("%s", gat.TrimSite(site.Name, err.Error()))
		return site
	}
	c.Queue = queueOf(info)
	c.Notes = append(c.Notes, info.Notes...)
	if o.Complete != nil {
		completed, err := o.Complete(site, c.Queue)
		if err != nil {
			c.wrong("%v", err)
			return site
		}
		site = completed
	}
	c.choice(site, info)
	c.shared(site, f, about)
	return site
}

func queueOf(info gat.QueueInfo) *QueueCheck {
	q := &QueueCheck{Scheduler: info.Scheduler, Version: info.Version, AccountNeeded: info.AccountNeeded, Accounts: info.Accounts}
	for _, s := range info.Queues {
		q.Queues = append(q.Queues, QueueLimit{Name: s.Name, Default: s.Default, Walltime: s.MaxWalltime.Seconds(), Nodes: s.Nodes,
			Free: s.FreeSlots, Slots: s.Slots, State: s.State, Usable: s.Usable, Why: s.Why})
	}
	return q
}

// choice checks that the site's queue, account and wall time are acceptable to the scheduler.
func (c *SiteCheck) choice(site *sites.Site, info gat.QueueInfo) {
	if info.AccountNeeded && site.Account == "" {
		advice := "add --set " + site.Name + ".account=NAME"
		if len(info.Accounts) > 0 {
			advice += "; your accounts there: " + strings.Join(info.Accounts, ", ")
		}
		c.wrong("%s", hint.Add("jobs need an account", advice))
	}
	if site.Account != "" && len(info.Accounts) > 0 && !slices.Contains(info.Accounts, site.Account) {
		c.wrong("the account %q is not one of yours: %s", site.Account, strings.Join(info.Accounts, ", "))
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
		c.wrong("none of the queues takes jobs of yours")
	case !ok && site.Queue == "":
		return // the scheduler chooses
	case !ok && strings.ContainsAny(site.Queue, ",@"):
		return // a list or a part of a queue, which only the scheduler can check
	case !ok:
		c.wrong("there is no queue %q%s; there is %s", site.Queue, format.DidYouMean(site.Queue, queueNames(info)), strings.Join(queueNames(info), ", "))
	case !q.Usable:
		c.wrong("the queue %s cannot be used: %s", q.Name, cmp.Or(q.Why, q.State, "the scheduler says so"))
	case q.MaxWalltime > 0 && site.Walltime > q.MaxWalltime:
		c.wrong("walltime is %s, the queue %s ends jobs after %s", format.FormatDuration(site.Walltime), q.Name, format.FormatDuration(q.MaxWalltime))
	case q.Nodes > 0 && site.Shape == gat.Multi && site.Pilots > q.Nodes:
		c.wrong("a job of %d nodes is asked for, the queue %s has %d", site.Pilots, q.Name, q.Nodes)
	}
	if ok && q.MaxWalltime > 0 && site.Walltime == 0 {
		c.note("walltime is not set: the queue's default counts; %s ends jobs after %s", q.Name, format.FormatDuration(q.MaxWalltime))
	}
}

// chosenQueue returns the queue that the site names, or else the default queue.
func chosenQueue(site *sites.Site, info gat.QueueInfo) (gat.QueueState, bool) {
	for _, q := range info.Queues {
		if site.Queue == q.Name || site.Queue == "" && q.Default {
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

// shared reports how the pilot binary reaches the compute nodes, as far as that is known without running a
// job.
func (c *SiteCheck) shared(site *sites.Site, f host.Facts, about surroundings) {
	dir, why := sharedDir(site, f)
	switch {
	case site.Shared == dir && about.missing:
		c.wrong("shared: %s: no such directory", dir)
	case site.Shared == dir && about.locked:
		c.wrong("shared: %s cannot be written", dir)
	case dir != "":
		c.Queue.Shared = dir
		c.note("pilots are started from %s, %s", dir, why)
	case site.Shared == "" && (&host.Facts{FS: about.homeFS}).Networked():
		c.note("%s; %s is on a network file system (%s): shared = %q starts pilots from there, if the compute nodes see it",
			provision.DescribeUpload(site, "the pilot"), about.home, about.homeFS, about.home)
	default:
		c.note("%s: no directory is known that the compute nodes share", provision.DescribeUpload(site, "the pilot"))
	}
}

// sharedDir returns the directory from which pilots start at a site with a queueing system, and the reason
// to assume that the compute nodes share it. It returns "" if there is no such directory. The home
// directory is never chosen automatically, because that would use up the user's quota.
func sharedDir(site *sites.Site, f host.Facts) (dir, why string) {
	switch {
	case site.Shared == "none":
		return "", ""
	case site.Shared != "":
		return site.Shared, "which the sites file says is shared"
	case f.Base != "" && f.Networked():
		return path.Dir(f.Base), "scratch on a network file system (" + f.FS + ")"
	}
	return "", ""
}
