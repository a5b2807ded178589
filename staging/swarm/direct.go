package swarm

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// ServeFetch is [staging.Serve] that keeps to the limits of home, and counts.
func (n *Node) ServeFetch(ctx context.Context, s staging.Stream, from Peer, lookup func(wire.JobID) (staging.Source, error)) error {
	n.mu.Lock()
	limit, remote := n.limits[from.Site]
	n.mu.Unlock()
	if !remote {
		return staging.Serve(ctx, s, lookup)
	}
	c := &countedSource{to: from, count: new(counter)}
	defer c.turnTo(nil)
	return staging.Serve(ctx, &meter{Stream: s, wrote: limit.counting(func() *counter { return c.count })}, func(id wire.JobID) (staging.Source, error) {
		source, err := lookup(id)
		j := n.job(id)
		if j == nil || err != nil {
			return source, err
		}
		c.Source = source
		c.turnTo(j)
		return c, nil
	})
}

// A directFetch is what home can tell of a pilot that fetches without a swarm. The job's mutex guards it.
type directFetch struct {
	streams int
	root    wire.Digest // of the set whose manifest it was sent last
	missing int64       // at most: it may have parts from an earlier run
}

// A countedSource counts what one stream sends of the job that was asked for last. One goroutine uses it.
type countedSource struct {
	staging.Source
	to    Peer
	job   *offeredJob
	count *counter
}

// turnTo makes the stream one of a job, or of none.
func (c *countedSource) turnTo(j *offeredJob) {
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
	if j.alone[id] == nil {
		j.alone[id] = new(directFetch)
	}
	j.alone[id].streams += n
	if j.alone[id].streams == 0 {
		delete(j.alone, id)
	}
}

// Sends implements [staging.Counted].
func (c *countedSource) Sends(d wire.Digest, size int) {
	c.count.content.Add(int64(size))
	c.job.mu.Lock()
	defer c.job.mu.Unlock()
	f := c.job.alone[c.to.ID]
	if set := c.job.sets[d]; set != nil {
		f.root, f.missing = d, set.Payload()
	}
	f.missing -= int64(size)
}

var _ staging.Counted = (*countedSource)(nil)
