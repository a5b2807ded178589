package python

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/blame"
)

const (
	// repeatDelay is how long a failed call waits for a success on its host, before it runs on another.
	repeatDelay = 500 * time.Millisecond
	// maxRuns limits the runs of a call. Runs on a host that is at fault do not count.
	maxRuns = 3
	// maxSearch limits the total wait for a first worker on another host.
	maxSearch = time.Minute
	// manyFailures is the number of failures that make a broken host the likely cause.
	manyFailures = 3
)

// holdTimeout returns how long a failed call waits for a free worker on another host. The weight is the number of
// held calls that failed on its host, plus one for a system error.
func holdTimeout(weight int) time.Duration {
	switch {
	case weight >= manyFailures:
		return time.Hour
	case weight > 1:
		return 30 * time.Second
	}
	return 5 * time.Second
}

// A report has the Executor's events since its last report, and its current state.
type report struct {
	Ended    []ending
	Released []uint32 // calls that are no longer held, although they have not succeeded
	Probed   []string // paused hosts that got calls

	Workers map[string]int // the number of ready workers, by host
	Busy    []string       // the hosts that run calls
	Waiting bool           // some call waits for its first run
}

// An ending is the outcome of one run of a call. The Executor omits successes that cannot change a verdict.
type ending struct {
	Host    string
	Call    uint32 // 0 for a call that has never failed
	Seconds float64
	Error   string // empty for a success
	System  bool   // the error is typical of a broken host, such as an OSError or the death of the worker
}

// A ruling tells the Executor what to do with its held calls and its hosts.
type ruling struct {
	Repeat  []uint32 `json:"repeat,omitempty"`  // calls to run on a host where they have not failed
	Release []uint32 `json:"release,omitempty"` // calls that get their exception, unless they are running

	Paused  map[string]int `json:"paused"`           // the number of probes that each paused host may start now
	Streaks map[string]int `json:"streaks"`          // the consecutive failures of each host that may run repeats
	Search  []string       `json:"search,omitempty"` // the sites at which the pool needs another worker
}

// A heldCall has failed, but its future does not have the exception yet.
type heldCall struct {
	hosts   []*blame.Host // where the call has failed, in order
	since   mono.Instant  // the time of the latest failure
	timeout time.Duration
	system  bool
	wanted  bool // the judge has asked for another run
	spoiled bool // the latest host is at fault
	queued  bool // the Executor was told to repeat the call
}

func (c *heldCall) lastHost() *blame.Host { return c.hosts[len(c.hosts)-1] }

// runs returns the number of failures that count against the call.
func (c *heldCall) runs() (n int) {
	for _, h := range c.hosts {
		if !h.Faulty() {
			n++
		}
	}
	return n
}

// A referee applies the verdicts of a [blame.Judge] to the calls of a pool. An exception cannot be taken back from a
// future, so the Executor holds it until the referee releases it. A referee is pure, and not safe for concurrent use.
type referee struct {
	judge  blame.Judge
	latest report
	held   map[uint32]*heldCall
	hosts  map[*blame.Host]string // the latest error of each host that has had a worker

	pilots   map[string]string // the site of each host that has a pilot
	starting []string          // a site for each pilot that is expected

	searched  time.Duration // the time spent in vain on the search for another host
	searching bool
	ruledAt   mono.Instant
}

func newReferee() *referee {
	return &referee{held: make(map[uint32]*heldCall), hosts: make(map[*blame.Host]string)}
}

// hostName returns the name of a host in messages, reports and rulings.
func hostName(site, host string) string { return fmt.Sprintf("%s (site %s)", host, site) }

// survey records the hosts that the session has or expects, and returns their number. It ignores machines that would
// have to be rented.
func (r *referee) survey(info frontend.Info) int {
	r.pilots = make(map[string]string)
	r.starting = nil
	for _, pilot := range info.Pilots {
		if !wire.IsGuest(pilot.Site) {
			r.pilots[hostName(pilot.Site, pilot.Name)] = pilot.Site
		}
	}

	for _, site := range info.Sites {
		switch site.State {
		case record.SiteConnecting, record.SiteProbing, record.SiteUploading, record.SiteStarting, record.SiteQueued, record.SiteUp:
			n := site.Queued - site.Held
			if !slices.Contains(slices.Collect(maps.Values(r.pilots)), site.Site) {
				n = max(n, 1)
			}
			r.starting = append(r.starting, slices.Repeat([]string{site.Site}, max(n, 0))...)
		}
	}
	return len(r.pilots) + len(r.starting)
}

// record passes a report to the judge. It returns the events for the user.
func (r *referee) record(now mono.Instant, news report) []record.Event {
	r.latest = news
	for name := range news.Workers {
		h := r.judge.Host(name)
		if _, ok := r.hosts[h]; !ok {
			r.hosts[h] = ""
		}
		if h.Workers() == 0 && h.Streak() == 0 {
			r.searched = 0
		}
	}
	for h := range r.hosts {
		h.SetWorkers(news.Workers[h.Name])
	}

	for _, name := range news.Probed {
		r.judge.Probed(now, r.judge.Host(name))
	}
	for _, e := range news.Ended {
		r.ended(now, e)
	}
	for _, id := range news.Released {
		r.judge.Drop(id)
		delete(r.held, id)
	}
	return r.review(now)
}

func (r *referee) ended(now mono.Instant, e ending) {
	h := r.judge.Host(e.Host)
	c := r.held[e.Call]
	a := blame.Attempt{Task: e.Call, Start: now.Add(-time.Duration(e.Seconds * float64(time.Second))), End: now}
	if e.Error == "" {
		r.judge.Succeeded(h, a)
		if c != nil {
			delete(r.held, e.Call)
			r.searched = 0
		}
		return
	}

	hosts := []*blame.Host{h}
	if c != nil {
		hosts = append(c.hosts, h)
	}
	r.hosts[h] = e.Error
	r.held[e.Call] = &heldCall{hosts: hosts, since: now, system: e.System, spoiled: r.judge.Failed(now, h, a)}
}

// finished reports whether h has ended its calls while none waits.
func (r *referee) finished(h *blame.Host) bool {
	return !r.latest.Waiting && !slices.Contains(r.latest.Busy, h.Name)
}

func (r *referee) review(now mono.Instant) (events []record.Event) {
	for _, v := range r.judge.Review(now, r.finished) {
		for _, id := range v.Tasks {
			if c := r.held[id]; c != nil && c.lastHost() == v.Host {
				c.wanted = true
				c.spoiled = v.Kind == blame.Convict
			}
		}

		switch {
		case v.Kind == blame.Convict && v.Host.Faulty():
			text := fmt.Sprintf("%s is paused, because calls that fail there succeed on other hosts: %s", v.Host.Name, r.hosts[v.Host])
			events = append(events, record.Event{Data: record.TextWarning(text)})
		case v.Kind == blame.Recover:
			events = append(events, record.Event{Data: record.Noted{Text: v.Host.Name + " runs calls again"}})
		}
	}
	return events
}

// rule decides about the held calls and the hosts. Call it after reports, and as time passes.
func (r *referee) rule(now mono.Instant) ruling {
	if r.searching {
		r.searched += now.Sub(r.ruledAt)
	}
	out := ruling{Paused: make(map[string]int), Streaks: make(map[string]int)}

	heldAt := make(map[*blame.Host]int)
	for _, c := range r.held {
		heldAt[c.lastHost()]++
	}
	for _, id := range slices.Sorted(maps.Keys(r.held)) {
		r.ruleOnCall(now, id, heldAt[r.held[id].lastHost()], &out)
	}
	for h := range r.hosts {
		r.ruleOnHost(now, h, heldAt[h], &out)
	}

	slices.Sort(out.Search)
	out.Search = slices.Compact(out.Search)
	r.searching = len(out.Search) > 0
	r.ruledAt = now
	return out
}

// ruleOnCall adds the decision about a held call to out. Weight is the number of held calls of its host.
func (r *referee) ruleOnCall(now mono.Instant, id uint32, weight int, out *ruling) {
	c := r.held[id]
	last := c.lastHost()
	if c.system {
		weight++
	}
	if c.spoiled {
		weight = manyFailures
	}
	c.timeout = max(c.timeout, holdTimeout(weight))

	guilty := !c.spoiled && !r.judge.Undecided(id)
	if guilty || c.runs() >= maxRuns || now.Sub(c.since) > c.timeout {
		out.Release = append(out.Release, id)
		return
	}

	var possible, promising bool
	for h := range r.hosts {
		if h.Workers() > 0 && !h.Faulty() && !slices.Contains(c.hosts, h) {
			possible = true
			promising = promising || h.Streak() < manyFailures
		}
	}
	var sites []string
	if !promising {
		sites = r.untriedSites(c.hosts)
	}

	due := c.wanted || c.spoiled || r.finished(last) || now.Sub(c.since) >= repeatDelay
	switch {
	case !possible && len(sites) == 0:
		out.Release = append(out.Release, id)
	case due && len(sites) > 0:
		out.Search = append(out.Search, sites...)
	case due && !c.queued:
		c.queued = true
		out.Repeat = append(out.Repeat, id)
	}
}

// ruleOnHost adds the decision about a host to out. A host is paused only if another can do its work.
func (r *referee) ruleOnHost(now mono.Instant, h *blame.Host, held int, out *ruling) {
	if !h.Faulty() {
		out.Streaks[h.Name] = h.Streak()
	}

	stalled := held > 0 && h.Streak() >= manyFailures && !r.judge.HasReference(h)
	if !r.judge.Paused(h) && !stalled {
		return
	}

	replaced := false
	for other := range r.hosts {
		if !stalled && other.Workers() > 0 && !r.judge.Paused(other) {
			replaced = true
			break
		}
	}
	if !replaced {
		sites := r.untriedSites([]*blame.Host{h})
		if len(sites) == 0 {
			return
		}
		if r.latest.Waiting {
			out.Search = append(out.Search, sites...)
		}
	}
	out.Paused[h.Name], _ = r.judge.Probes(now, h)
}

// untriedSites returns the sites at which a new worker may start on a host that is neither excluded nor known to fail.
// It returns nil if the search has taken too long.
func (r *referee) untriedSites(excluded []*blame.Host) []string {
	if r.searched >= maxSearch {
		return nil
	}
	sites := slices.Compact(slices.Clone(r.starting))
	for name, site := range r.pilots {
		h := r.judge.Host(name)
		untried := h.Workers() == 0 && !h.Faulty() && !slices.Contains(excluded, h)
		if untried && !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	return sites
}
