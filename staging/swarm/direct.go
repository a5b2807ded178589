package swarm

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// ServeFetch is like [staging.Serve], but applies this node's bandwidth limits and counts the traffic.
func (n *Node) ServeFetch(ctx context.Context, s staging.Stream, from Peer, lookup func(wire.JobID) (staging.Source, error)) error {
	n.mu.Lock()
	limit, remote := n.limits[account(from.Site)]
	n.mu.Unlock()
	if !remote {
		return staging.Serve(ctx, s, lookup)
	}
	c := &countedSource{to: from, count: new(counter)}
	defer c.setJob(nil)
	return staging.Serve(ctx, &meter{Stream: s, wrote: limit.counting(func() *counter { return c.count })}, func(id wire.JobID) (staging.Source, error) {
		source, err := lookup(id)
		j := n.job(id)
		if j == nil || err != nil {
			return source, err
		}
		c.Source = source
		c.setJob(j)
		return c, nil
	})
}

// A directFetch estimates the progress of a pilot that downloads a file set directly from this node,
// instead of from other pilots. The job's mutex guards it.
type directFetch struct {
	streams int
	root    wire.Digest // root digest of the file set that the pilot requested last
	missing int64       // upper bound on the bytes that the pilot still lacks; it may have parts from an earlier run
}

// A countedSource counts the bytes that one stream sends for the most recently requested job. It is not
// safe for concurrent use.
type countedSource struct {
	staging.Source
	to    Peer
	job   *offeredJob
	count *counter
}

// setJob counts the stream's further traffic for job j, or for no job if j is nil.
func (c *countedSource) setJob(j *offeredJob) {
	if j != nil {
		c.count = j.counter("", c.to.Site)
		j.addStreams(c.to.ID, 1)
	}
	if c.job != nil {
		c.job.addStreams(c.to.ID, -1)
	}
	c.job = j
}

func (j *offeredJob) addStreams(id wire.NodeID, n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.direct[id] == nil {
		j.direct[id] = new(directFetch)
	}
	j.direct[id].streams += n
	if j.direct[id].streams == 0 {
		delete(j.direct, id)
	}
}

// Sends implements [staging.Counted].
func (c *countedSource) Sends(d wire.Digest, size int) {
	c.count.content.Add(int64(size))
	c.job.mu.Lock()
	defer c.job.mu.Unlock()
	f := c.job.direct[c.to.ID]
	if set := c.job.sets[d]; set != nil {
		f.missing = set.Payload()
		f.root = d
	}
	f.missing -= int64(size)
}

var _ staging.Counted = (*countedSource)(nil)
