package provision

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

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
	if i < 0 || info.Queues[i].MaxWalltime == 0 || r.Queue != "" || r.Constraint != "" || hasOptions {
		return nil
	}
	usual := info.Queues[i]
	r.Walltime = usual.MaxWalltime + 1
	return slices.DeleteFunc(info.Fitting(r), func(q gat.QueueState) bool {
		wrongNodes := q.NodeGPUs < r.GPUs || r.GPUs == 0 && q.NodeGPUs > 0 && usual.NodeGPUs == 0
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

// longestWalltime returns the longest wall time that pilots can get in any queue that they may use. Zero
// means no limit, or an unknown one.
func (d *queueDriver) longestWalltime() time.Duration {
	if n := len(d.longer); n > 0 {
		return d.longer[n-1].MaxWalltime
	}
	return d.maxWalltime
}

// noteQueue emits a note the first time that a submission goes to one of the [longerQueues].
func (d *queueDriver) noteQueue(r gat.Resources) {
	if r.Queue == d.resources.Queue {
		return
	}
	if _, noted := d.notedQueues.LoadOrStore(r.Queue, true); noted {
		return
	}
	usual := d.chosenQueue(d.info)
	d.status.note(fmt.Sprintf("using the queue %s, because the default queue %s allows only %s",
		r.Queue, usual.Name, format.FormatDuration(usual.MaxWalltime)))
}

// explainRefusal adds a hint to the error of a submission of n pilots.
func (d *queueDriver) explainRefusal(err error, n int) error {
	refusal, ok := errors.AsType[*gat.Error](err)
	if !ok || refusal.Key != "walltime" {
		return d.sized().Located(err)
	}
	r := d.job(n).Resources
	if r.Queue == "" {
		r.Queue = d.chosenQueue(d.info).Name
	}
	advice := queueHint("--set", d.Name(), d.info, r)
	if advice == "" {
		return d.sized().Located(err)
	}
	return refusal.WithKeyHint(advice)
}

// queueLimits describes the queues of a site, for [Site.WalltimeLimit].
type queueLimits struct {
	info    gat.QueueInfo
	pilot   gat.Resources  // the request for each pilot
	longest gat.QueueState // the queue with the longest time limit that pilots may use
}

// publishLimits makes the description of the queues available to other goroutines.
func (d *queueDriver) publishLimits() {
	limits := &queueLimits{info: d.info, pilot: d.fittedResources(), longest: d.chosenQueue(d.info)}
	if n := len(d.longer); n > 0 {
		limits.longest = d.longer[n-1]
	}
	d.queues.Store(limits)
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
	r.Queue, r.Walltime = l.longest.Name, needed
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
