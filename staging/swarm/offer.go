package swarm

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

// SetSites configures the sites that are on other machines, each with its bandwidth limit. The argument
// upload limits the rate to all of them together. Rates are in bytes per second, and 0 means no limit.
// Transfers stop waiting for bandwidth when ctx ends.
//
// Only the pilots of these sites have their traffic counted and may exchange files with each other. Pilots
// of a site that pays for outgoing traffic ([wire.SiteRate.Metered]) send to no other site.
//
// The argument own names this node's site, if it has one. Its pilots send to no other site either, and
// traffic to them is not limited.
func (n *Node) SetSites(ctx context.Context, sites []wire.SiteRate, upload int64, own string) {
	n.mu.Lock()
	n.upload = throttle.New(throttle.Limits{Bandwidth: upload}, ctx.Done())
	n.own = own
	n.limits = nil
	n.mu.Unlock()
	n.AddSites(ctx, append(slices.Clip(sites), wire.SiteRate{Site: wire.AllGuests}))
}

// account returns the name under which a site's traffic is limited and counted. Guests share one, because
// they arrive at any time and may be thousands.
func account(site string) string {
	if wire.IsGuest(site) {
		return wire.AllGuests
	}
	return site
}

// AddSites adds sites after [Node.SetSites]. Their pilots do not get the files of already offered jobs
// from other pilots. They download those files directly from this node, within the bandwidth limits.
func (n *Node) AddSites(ctx context.Context, sites []wire.SiteRate) {
	n.mu.Lock()
	defer n.mu.Unlock()
	limits := make(map[string]limit)
	maps.Copy(limits, n.limits) // copy the map, because jobs read the old one without the lock
	for _, s := range sites {
		limits[s.Site] = limit{s, throttle.New(throttle.Limits{Bandwidth: s.Rate}, ctx.Done()), n.upload}
		if s.Site == n.own {
			limits[s.Site] = limit{SiteRate: wire.SiteRate{Site: s.Site, Metered: true}}
		}
	}
	n.limits = limits
}

// An offeredJob holds the file sets that this node distributes for one job, and the state of their
// transfers.
type offeredJob struct {
	ctx    context.Context
	end    context.CancelFunc
	sites  map[string]limit
	export atomic.Pointer[staging.Set] // the file set that is served to any peer that knows its secret key; if nil, only pilots that are assigned work of the job are served

	mu      sync.Mutex
	size    int64
	sets    map[wire.Digest]*staging.Set
	origins map[wire.Digest]*origin // distribution state of each file set, by its root digest; created when the first pilot asks for it
	links   map[[2]string]*counter  // traffic by source site and destination site
	direct  map[wire.NodeID]*directFetch
}

// Offer makes this node distribute a job's file set, until [Node.Withdraw]. The node sends the original
// copy, and tells the pilots which peers to exchange it with.
func (n *Node) Offer(job wire.JobID, set *staging.Set) {
	n.mu.Lock()
	j := n.jobs[job]
	if j == nil {
		j = &offeredJob{sites: n.limits, direct: make(map[wire.NodeID]*directFetch), sets: make(map[wire.Digest]*staging.Set), origins: make(map[wire.Digest]*origin), links: make(map[[2]string]*counter)}
		j.ctx, j.end = context.WithCancel(context.Background())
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

// Export is like [Node.Offer] for a hub, which does not know which pilots work on a job. It serves the file set
// to any peer that knows the secret key.
func (n *Node) Export(key wire.JobID, set *staging.Set) {
	n.Offer(key, set)
	n.job(key).export.Store(set)
}

// Withdraw stops distributing the files of a job.
func (n *Node) Withdraw(job wire.JobID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if j := n.jobs[job]; j != nil {
		j.end()
		delete(n.jobs, job)
	}
}

func (n *Node) job(id wire.JobID) *offeredJob {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.jobs[id]
}

// origin returns the distribution state of the file set with the given root digest, creating it if
// necessary. It returns nil if the job has no such file set.
func (j *offeredJob) origin(root wire.Digest) *origin {
	j.mu.Lock()
	defer j.mu.Unlock()
	if set := j.sets[root]; set != nil && j.origins[root] == nil {
		j.origins[root] = newOrigin(j, set)
	}
	return j.origins[root]
}

func (j *offeredJob) counter(from, to string) *counter {
	j.mu.Lock()
	defer j.mu.Unlock()
	ends := [2]string{account(from), account(to)}
	if j.links[ends] == nil {
		j.links[ends] = new(counter)
	}
	return j.links[ends]
}

// Progress describes the distribution of a job's files.
type Progress struct {
	Size    int64  // bytes needed to transfer one copy of all the job's files
	Waiting int    // number of pilots that still lack part of the files
	Missing int64  // largest number of bytes that any one pilot still lacks
	Links   []Link // sorted by To, then From
}

// A Link is the traffic that one site has received from another site, from its own pilots, or from the
// node that offers the files.
type Link struct {
	From, To       string // site names; From is empty for the node that offers the files
	Content, Bytes int64  // see [wire.Traffic]
}

// Progress returns how far this node has distributed a job's files. The traffic between pilots is as the
// pilots report it.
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

	missing := make(map[wire.NodeID]int64)
	for _, o := range j.origins {
		o.addMissing(missing)
	}
	for id, f := range j.direct {
		if o := j.origins[f.root]; f.missing > 0 && (o == nil || !o.tracks(id)) {
			missing[id] += f.missing
		}
	}
	j.mu.Unlock()

	slices.SortFunc(p.Links, func(a, b Link) int { return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From)) })
	for _, n := range missing {
		p.Waiting = p.Waiting + 1
		p.Missing = max(p.Missing, n)
	}
	return p
}

// Add adds the progress of other files to p.
func (p *Progress) Add(other Progress) {
	p.Size += other.Size
	p.Waiting = max(p.Waiting, other.Waiting)
	p.Missing += other.Missing
	for _, l := range other.Links {
		i := slices.IndexFunc(p.Links, func(o Link) bool { return o.From == l.From && o.To == l.To })
		if i < 0 {
			p.Links = append(p.Links, l)
			continue
		}
		p.Links[i].Content += l.Content
		p.Links[i].Bytes += l.Bytes
	}
}
