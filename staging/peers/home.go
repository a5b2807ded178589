package peers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// SetSites tells home which sites are on other machines, with the bandwidth of each, and how much it may send
// to all of them together: bytes per second, 0 for no limit. Only pilots of these sites are counted, and admitted
// to swarms. Waiting for a limit ends with ctx. Pilots of metered sites serve no other site.
func (n *Node) SetSites(ctx context.Context, sites map[string]int64, upload int64, metered ...string) {
	home := throttle.New(throttle.Limits{Bandwidth: upload}, ctx.Done())
	n.mu.Lock()
	defer n.mu.Unlock()
	n.limits, n.metered = make(map[string]limit), metered
	for site, rate := range sites {
		n.limits[site] = limit{rate, throttle.New(throttle.Limits{Bandwidth: rate}, ctx.Done()), home}
	}
}

// A homeJob is what home knows of the files of one job.
type homeJob struct {
	life   context.Context
	end    context.CancelFunc
	sites  map[string]limit
	export atomic.Pointer[staging.Set] // nil: a grant is needed

	metered []string

	mu      sync.Mutex
	size    int64
	sets    map[wire.Digest]*staging.Set
	origins map[wire.Digest]*origin // of the sets that a pilot has come for
	links   map[[2]string]*counter  // from, to
}

// Offer makes this node the origin of a set of a job, until [Node.Withdraw].
func (n *Node) Offer(job wire.JobID, set *staging.Set) {
	n.mu.Lock()
	j := n.jobs[job]
	if j == nil {
		j = &homeJob{sites: n.limits, metered: n.metered, sets: make(map[wire.Digest]*staging.Set), origins: make(map[wire.Digest]*origin), links: make(map[[2]string]*counter)}
		j.life, j.end = context.WithCancel(context.Background())
		n.jobs[job] = j
	}
	n.mu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.sets[set.Root()] == nil {
		j.sets[set.Root()] = set
		j.size += set.Payload()
	}
}

// Export is Offer for a hub, which knows of no grants: it serves the set to whoever knows its secret key.
func (n *Node) Export(key wire.JobID, set *staging.Set) {
	n.Offer(key, set)
	n.job(key).export.Store(set)
}

// Withdraw forgets a job at home.
func (n *Node) Withdraw(job wire.JobID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if j := n.jobs[job]; j != nil {
		j.end()
		delete(n.jobs, job)
	}
}

func (n *Node) job(id wire.JobID) *homeJob {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.jobs[id]
}

// origin returns the origin of a set, or nil.
func (j *homeJob) origin(root wire.Digest) *origin {
	j.mu.Lock()
	defer j.mu.Unlock()
	if set := j.sets[root]; set != nil && j.origins[root] == nil {
		j.origins[root] = newOrigin(j, set)
	}
	return j.origins[root]
}

func (j *homeJob) counter(from, to string) *counter {
	j.mu.Lock()
	defer j.mu.Unlock()
	ends := [2]string{from, to}
	if j.links[ends] == nil {
		j.links[ends] = new(counter)
	}
	return j.links[ends]
}

// ServeFetch is [staging.Serve] that keeps to the limits of home, and counts.
func (n *Node) ServeFetch(ctx context.Context, s staging.Stream, from Peer, lookup func(wire.JobID) (staging.Source, error)) error {
	n.mu.Lock()
	limit, remote := n.limits[from.Site]
	n.mu.Unlock()
	if !remote {
		return staging.Serve(ctx, s, lookup)
	}
	count := new(counter) // of the job that was asked for last; one goroutine looks up and writes
	return staging.Serve(ctx, &meter{Stream: s, wrote: limit.counting(func() *counter { return count })}, func(id wire.JobID) (staging.Source, error) {
		source, err := lookup(id)
		if j := n.job(id); j != nil && err == nil {
			count = j.counter("", from.Site)
			source = countedSource{source, count}
		}
		return source, err
	})
}

// Progress says how far the files of a job have come.
type Progress struct {
	Size    int64  // of all its sets, as one copy travels
	Waiting int    // pilots that lack pieces
	Missing int64  // bytes that the last of them lacks
	Links   []Link // by To, then From
}

// A Link is what one site has got from another, from its own members, or from home.
type Link struct {
	From, To       string // From is empty for home
	Content, Bytes int64  // see [wire.Traffic]
}

// Progress returns what home knows of a job. What moves between pilots is their own word.
func (n *Node) Progress(job wire.JobID) (p Progress) {
	j := n.job(job)
	if j == nil {
		return p
	}
	j.mu.Lock()
	p.Size = j.size
	for ends, c := range j.links {
		if content := c.content.Load(); content > 0 {
			p.Links = append(p.Links, Link{ends[0], ends[1], content, c.bytes.Load()})
		}
	}
	origins := slices.Collect(maps.Values(j.origins))
	j.mu.Unlock()
	slices.SortFunc(p.Links, func(a, b Link) int { return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From)) })
	for _, o := range origins {
		o.addTo(&p)
	}
	return p
}
