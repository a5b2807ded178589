package provision

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A queueChoice chooses the queue, the size and the wall time of a site's pilots, from the scheduler's description of
// its queues. It has no side effects.
type queueChoice struct {
	request   *sites.PilotRequest // the site's pilots before they are fitted to the nodes
	info      gat.QueueInfo
	resources gat.Resources // the request for each pilot before it is fitted

	chosen gat.QueueState   // the queue that pilots go to, or the first of several; zero if it is unknown
	longer []gat.QueueState // queues that allow more wall time than the default queue; see [longerQueues]

	updated atomic.Pointer[sites.Site] // the site with the number of pilots that the user has set since; nil if there is none
}

// newQueueChoice returns the choice for a session whose first job has the given needs. For waitsForWork, see
// [Site.waitsForWork].
func newQueueChoice(request *sites.PilotRequest, info gat.QueueInfo, resources gat.Resources, needs sites.Needs, waitsForWork bool) *queueChoice {
	c := &queueChoice{request: request, info: info, resources: resources}
	name, _, _ := strings.Cut(c.requestedQueues(), ",")
	isChosen := func(q gat.QueueState) bool { return q.Name == name || (name == "" && q.Default) }
	if i := slices.IndexFunc(info.Queues, isChosen); i >= 0 {
		c.chosen = info.Queues[i]
	}

	first, _ := c.fit(needs, waitsForWork, pilotShape{})
	c.longer = longerQueues(info, pilotJob(placeholderSession, c.fittedResources(&first), first.Count()).Resources)
	return c
}

// requestedQueues returns the queues that the user has named, separated by commas, or "".
func (c *queueChoice) requestedQueues() string {
	return cmp.Or(nativeQueueOf(c.request.Site), c.resources.Queue)
}

// fit sizes the pilots for a job. It ignores the shape's limit on workers if the job or the site cannot have smaller pilots.
// Reduced reports that the queue has no room for all the pilots that the job could use.
func (c *queueChoice) fit(needs sites.Needs, waitsForWork bool, shape pilotShape) (fitted sites.PilotRequest, reduced bool) {
	queues := []gat.QueueState{c.chosen}
	if largestNode(c.chosen) == (nodeSize{}) {
		queues = c.info.Queues // if the queue is unknown, any node may be chosen
	}
	if !c.maySplit(needs) {
		shape.mostWorkers = 0
	}
	site := cmp.Or(c.updated.Load(), c.request.Site)
	job := sizing{Needs: needs, pilotShape: shape, node: bestNode(site, needs, queues)}
	wanted := sizePilots(site, job)

	// A parallel job needs all its workers, and a scheduler may run more of them than it has cores.
	severalQueues := strings.Contains(c.requestedQueues(), ",")
	anyCount := needs.Elastic || waitsForWork
	if anyCount && !severalQueues {
		job.queues = append(longerQueues(c.info, c.resources), c.chosen)
	}
	fitted = sizePilots(site, job)
	return fitted, fitted.Count() < wanted.Count()
}

// fittedResources returns the resources that each pilot of the given size requests from the scheduler.
func (c *queueChoice) fittedResources(size *sites.PilotRequest) gat.Resources {
	r := c.resources
	r.Cores = size.RequestedCores()
	r.Memory = size.Memory
	r.Disk = size.Disk
	return r
}

// A timeRequest says how much wall time a pilot asks for.
type timeRequest struct {
	rounds   int  // the pilot has time for this many tasks, one after another
	exact    bool // it asks for no more than the user has
	flexible bool // the scheduler may reduce that to the time of one task, if it can
}

// forWorkload returns the resources for pilots of the given size, with the queue and the wall time that a workload
// needs.
func (c *queueChoice) forWorkload(size *sites.PilotRequest, load Workload, t timeRequest) gat.Resources {
	r := c.fittedResources(size)
	wanted := load.Walltime
	limit := c.chosen.MaxWalltime

	required := wanted
	if load.SoftWalltime {
		required = min(load.Required, cmp.Or(c.longest().MaxWalltime, load.Required))
	}
	if q, ok := queueFor(c.longer, limit, cmp.Or(c.request.Site.Walltime, required)); ok {
		r.Queue = q.Name
		limit = q.MaxWalltime
		wanted = cmp.Or(wanted, required) // zero while a program of unknown duration is running
	}

	if load.SoftWalltime && limit > 0 {
		// Stay within the queue's limit, because a rejected submission would make the site fail for all
		// jobs.
		wanted = min(wanted, limit)
	}
	if limit == 0 && c.chosen.Name != "" { // the queue is known to have no limit
		limit = math.MaxInt64
	}

	// A task without a limit would get the queue's default time in a job array, and its pilot needs more than that.
	site := c.request.Site
	hasNativeTime := nativeTime.MatchString(nativeFlags(site))
	if wanted == 0 && !load.SoftWalltime && !hasNativeTime {
		wanted = c.chosen.DefaultWalltime
	}

	r.Walltime = pilotWalltime(c.request, wanted, limit, t.rounds)
	least := pilotWalltime(c.request, wanted, limit, 1)
	acceptsRange := site.Kind.TimeRanges && !hasNativeTime
	switch {
	case t.exact:
		r.Walltime = cmp.Or(site.Walltime, required)
	case least < r.Walltime && t.flexible && acceptsRange:
		r.MinWalltime = least
	}
	r.Warning = warningTime(c.request.StopBefore, cmp.Or(r.MinWalltime, r.Walltime))
	return r
}

// longest returns the queue with the longest time limit that pilots may use.
func (c *queueChoice) longest() gat.QueueState {
	if n := len(c.longer); n > 0 {
		return c.longer[n-1]
	}
	return c.chosen
}

// limits describes the queues for pilots of the given size.
func (c *queueChoice) limits(size *sites.PilotRequest) *queueLimits {
	return &queueLimits{info: c.info, pilot: c.fittedResources(size), longest: c.longest(), cores: c.totalCores()}
}

// totalCores returns an upper bound of the cores that pilots can get, or 0 if it is unknown.
func (c *queueChoice) totalCores() (cores int) {
	queues := append(slices.Clone(c.longer), c.chosen)
	if c.chosen.Name == "" || strings.Contains(c.requestedQueues(), ",") {
		queues = c.info.Queues
	}

	for _, q := range queues {
		if q.Slots == 0 {
			return 0
		}
		cores += q.Slots
	}
	return cores
}

// refusalHint names the queues that would accept a job whose wall time the scheduler has refused, or returns "".
// Another queue does not help against a limit of the user's account.
func (c *queueChoice) refusalHint(r gat.Resources) string {
	if limit := c.chosen.MaxWalltime; r.Walltime > 0 && limit >= r.Walltime {
		return ""
	}

	r.Queue = cmp.Or(r.Queue, c.chosen.Name)
	return queueHint("--set", c.request.Site.Name, c.info, r)
}

// plainQueueName matches the names that are safe to suggest as part of a command line.
var plainQueueName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)

// longerQueues returns the queues that pilots may use, without asking the user, for work that is too long
// for the default queue. The queue with the shortest time limit is first.
//
// There are none if the user has chosen a queue, or has set options that may depend on the queue. Jobs
// without GPUs never move to nodes with GPUs, unless the default queue has such nodes too.
func longerQueues(info gat.QueueInfo, r gat.Resources) []gat.QueueState {
	i := slices.IndexFunc(info.Queues, func(q gat.QueueState) bool { return q.Default })
	hasOptions := slices.ContainsFunc(r.Native, func(flag string) bool { return flag != wholeMemoryFlag })
	userChose := r.Queue != "" || r.Constraint != "" || hasOptions
	if i < 0 || info.Queues[i].MaxWalltime == 0 || userChose {
		return nil
	}

	usual := info.Queues[i]
	r.Walltime = usual.MaxWalltime + 1
	return slices.DeleteFunc(info.Fitting(r), func(q gat.QueueState) bool {
		wastesGPUs := r.GPUs == 0 && q.NodeGPUs > 0 && usual.NodeGPUs == 0
		wrongNodes := q.NodeGPUs < r.GPUs || wastesGPUs
		return !q.General || wrongNodes || !plainQueueName.MatchString(q.Name)
	})
}

// queueFor returns the first of the [longerQueues] that allows a wall time. It returns false if the default
// queue with the given limit allows that time, or if no queue does.
func queueFor(longer []gat.QueueState, limit, walltime time.Duration) (gat.QueueState, bool) {
	i := slices.IndexFunc(longer, func(q gat.QueueState) bool { return q.MaxWalltime == 0 || q.MaxWalltime >= walltime })
	if walltime <= limit || i < 0 {
		return gat.QueueState{}, false
	}
	return longer[i], true
}

// AutomaticQueue returns the queue to which a run sends a job that is too long for the default queue. It
// returns false if the run would not change the queue.
func AutomaticQueue(info gat.QueueInfo, r gat.Resources) (gat.QueueState, bool) {
	i := slices.IndexFunc(info.Queues, func(q gat.QueueState) bool { return q.Default })
	if i < 0 {
		return gat.QueueState{}, false
	}
	return queueFor(longerQueues(info, r), info.Queues[i].MaxWalltime, r.Walltime)
}

// queueLimits describes the queues of a site, for [Site.WalltimeLimit] and [Site.Shortfall].
type queueLimits struct {
	info    gat.QueueInfo
	pilot   gat.Resources  // the request for each pilot
	longest gat.QueueState // the queue with the longest time limit that pilots may use
	cores   int            // see [queueChoice.totalCores]
}

// WalltimeLimit explains to the user of a session which queue is too short for a worker that needs the
// given time, with a hint that names the queues that fit. It returns "" if no queue sets the limit.
func (s *Site) WalltimeLimit(needed time.Duration) string {
	limits := s.queues.Load()
	if limits == nil || s.config.Walltime > 0 {
		return ""
	}
	return limits.explain(s.Name(), needed)
}

func (l *queueLimits) explain(site string, needed time.Duration) string {
	if l.longest.MaxWalltime == 0 || !plainQueueName.MatchString(l.longest.Name) {
		return ""
	}

	r := l.pilot
	r.Queue = l.longest.Name
	r.Walltime = needed
	text := fmt.Sprintf("the queue %s allows only %s", r.Queue, format.FormatDuration(l.longest.MaxWalltime))
	advice := queueHint("--new --set", site, l.info, r)
	if advice == "" {
		return hint.Add(text+", and no other queue fits the job", "request less time with --walltime")
	}
	return hint.Add(text, advice)
}

// maxHintQueues is the maximum number of queues that a hint lists.
const maxHintQueues = 5

// queueHint names the queues other than r.Queue that allow a job's wall time. It returns "" if there are none.
// The hint puts the given flags before the setting of the queue.
func queueHint(flags, site string, info gat.QueueInfo, r gat.Resources) string {
	list := slices.DeleteFunc(info.Fitting(r), func(q gat.QueueState) bool {
		return q.Name == r.Queue || !plainQueueName.MatchString(q.Name)
	})
	if len(list) == 0 || r.Walltime == 0 {
		return ""
	}

	var limits []string
	for _, q := range list[:min(len(list), maxHintQueues)] {
		limit := "no limit"
		if q.MaxWalltime > 0 {
			limit = format.FormatDuration(q.MaxWalltime)
		}
		limits = append(limits, fmt.Sprintf("%s (%s)", q.Name, limit))
	}

	best := max(0, slices.IndexFunc(list, func(q gat.QueueState) bool { return q.General }))
	return fmt.Sprintf("add %s %s.queue=%s; queues that fit: %s", flags, site, list[best].Name, strings.Join(limits, ", "))
}

// nativeQueueOf returns the queue that the site's native flags select, or "".
func nativeQueueOf(site *sites.Site) string {
	flag := queueFlagOfQsub
	if site.Kind.Queue == wire.Slurm {
		flag = queueFlagOfSlurm
	}
	if m := flag.FindStringSubmatch(nativeFlags(site)); m != nil {
		return m[1]
	}
	return ""
}

// nativeTime matches the flags of Slurm and PBS for the wall time. A pilot's own request must not contradict them.
var nativeTime = lazyregexp.New(`(^| )(-t|--time)|\bwalltime=`)

// These match the flag that selects a queue, and capture its value.
var (
	queueFlagOfSlurm = lazyregexp.New(`(?:^| )(?:-p ?|--partition[= ])(\S+)`)
	queueFlagOfQsub  = lazyregexp.New(`(?:^| )-q ?(\S+)`)
)
