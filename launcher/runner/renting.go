package runner

import (
	"context"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// A rentGuard stops renting instances for a job that exceeds their disk, their traffic quota or their lifetime. The
// next instance would have the same limits, so the user would pay for the same failure again. The job continues at its
// other sites.
type rentGuard struct {
	startsOver bool // a stopped worker loses all its work, unless it has saved files
	session    *session.Session
	agent      *agent.Agent
	demand     *session.Demand
	emit       func(record.EventData)
}

// checkInputs compares the job's inputs with the disks of instances. It must be called before the job is submitted.
func (g *rentGuard) checkInputs(set *staging.Set) {
	for _, config := range g.session.Sites() {
		site := g.session.Site(config.Name)
		if site == nil || !site.Paid() {
			continue
		}

		size := set.Stored()
		scratch := site.InstanceScratch()
		if size > scratch {
			why := fmt.Sprintf("its inputs have %s, but an instance has %s of scratch space", bytesize.Format(size), bytesize.Format(scratch))
			g.stop(config.Name, why, largerDisk(config.Name))
		}
	}
}

// checkSessionSize handles a job that wants more workers than its session asks the clusters for. That is no shortage.
// It must be called before the job is submitted.
func (g *rentGuard) checkSessionSize(job sites.Needs) {
	asked, clouds := g.demand.RentLimit()
	isSizedForJob := g.session.Dedicated() || g.session.Enlarges(job)
	if isSizedForJob || job.Workers <= asked {
		return
	}

	why := fmt.Sprintf("the session asks its clusters for only %d of the job's %d workers", asked, job.Workers)
	const advice = "start a larger session with zorilla up -n WORKERS"
	for _, site := range clouds {
		if job.Min > asked {
			g.stop(site, why, advice)
		} else {
			g.emit(record.Noted{Site: site, Text: hint.Add(why+"; no instances are rented to make up for this limit", advice)})
		}
	}
}

// receiving is [results.Config.Receiving]. A download that exceeds the quota is still tried, because the results have
// no other copy, and compression may make them fit.
func (g *rentGuard) receiving(ctx context.Context, holder wire.NodeID, bytes int64) {
	p := queryNode(ctx, g.agent, func(n *core.Node) wire.Peer { return n.Describe(holder) })
	if limits, rented := g.limits(p); rented && bytes > limits.Traffic {
		g.overQuota(p, bytesize.Format(bytes)+" of results exceed")
	}
}

// workerChanged handles a worker that a limit of its instance has stopped before it saved anything.
func (g *rentGuard) workerChanged(e core.WorkerChanged) {
	exit := e.Result.Exit
	if exit.Why.Code == wire.ReasonNoSpace {
		g.outOfSpace(e.Peer)
	}
	if !g.startsOver || exit.Reason != wire.ExitDrained || !e.Result.Root.IsZero() {
		return
	}

	switch {
	case exit.Why.Code == wire.ReasonWalltime && e.Result.FullWalltime:
		g.outlasted(e.Peer, fmt.Sprint("worker ", e.Key.Rank))
	case exit.Why.Code == wire.ReasonTrafficUsed && g.session.Dedicated(): // otherwise other jobs may have used the quota
		g.overQuota(e.Peer, "its workers have used up")
	}
}

func (g *rentGuard) tasksEnded(p wire.Peer, ended []wire.TaskEnd) {
	if slices.ContainsFunc(ended, func(t wire.TaskEnd) bool { return t.Exit.Why.Code == wire.ReasonNoSpace }) {
		g.outOfSpace(p)
	}
}

// outOfSpace handles a pilot whose disk was too small for files of which checkInputs does not know the size.
func (g *rentGuard) outOfSpace(p wire.Peer) {
	if _, rented := g.limits(p); rented {
		g.stop(p.Site, "its inputs and packages do not fit on an instance's disk", largerDisk(p.Site))
	}
}

func largerDisk(site string) string {
	return "request a larger disk with " + sites.SetFlag(site, "disk", "SIZE")
}

// outlasted handles a worker or task that has run for the whole time of a pilot in vain.
func (g *rentGuard) outlasted(p wire.Peer, subject string) {
	limits, rented := g.limits(p)
	if !rented || !limits.Longest {
		return
	}

	why := fmt.Sprintf("%s did not finish within an instance's lifetime of %s", subject, format.FormatDuration(limits.Lifetime))
	g.stop(p.Site, why, "add "+sites.SetFlag(p.Site, "lifetime", "DURATION")+" and a --max-cost that pays for it, or save the program's state with --checkpoint")
}

// overQuota handles an instance whose traffic quota is too small. The phrase what begins the explanation.
func (g *rentGuard) overQuota(p wire.Peer, what string) {
	if limits, rented := g.limits(p); rented {
		why := fmt.Sprintf("%s an instance's traffic quota of %s", what, bytesize.Format(limits.Traffic))
		g.stop(p.Site, why, "raise the quota with "+sites.SetFlag(p.Site, "traffic", "SIZE"))
	}
}

func (g *rentGuard) limits(p wire.Peer) (limits budget.Limits, rented bool) {
	site := g.session.Site(p.Site)
	if site == nil {
		return limits, false
	}
	return site.InstanceLimits(p)
}

func (g *rentGuard) stop(site, why, advice string) {
	// The warning and the job's error have the same text, so that the user sees it only once.
	text := hint.Add("no new instances are rented for the job, because "+why, advice)
	if g.demand.StopRenting(site, text) {
		g.emit(record.Warned{Site: site, Text: text})
	}
}
