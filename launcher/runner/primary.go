package runner

import (
	"context"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A primary is the launcher's handle on one job of its node, which is normally that job's primary. It is safe for
// concurrent use.
type primary struct {
	id      wire.JobID
	agent   *agent.Agent
	closing func() bool // reports whether the session is closing
	onEnd   func()

	stopped  atomic.Bool // stop was called
	hasEnded atomic.Bool
	failure  atomic.Pointer[error] // see fail
	ended    chan core.JobEnded    // receives the event of the job's end, once
}

// newPrimary returns the handle on a job. It calls onEnd on the event loop of the launcher's node, when the job ends.
func newPrimary(id wire.JobID, a *agent.Agent, closing func() bool, onEnd func()) *primary {
	return &primary{id: id, agent: a, closing: closing, onEnd: onEnd, ended: make(chan core.JobEnded, 1)}
}

// end records that the job has ended. It runs on the event loop of the launcher's node.
func (p *primary) end(e core.JobEnded) {
	if p.hasEnded.Swap(true) {
		return
	}
	p.onEnd()
	p.ended <- e
}

// over reports whether the job has ended, or its session is closing.
func (p *primary) over() bool { return p.hasEnded.Load() || p.closing() }

// ending reports whether the job is over, or the launcher has begun to stop it.
func (p *primary) ending() bool { return p.stopped.Load() || p.over() }

// stop ends the job with an outcome. It does not wait.
func (p *primary) stop(outcome job.Outcome, graceful bool) {
	p.stopped.Store(true)
	p.agent.Do(func(now mono.Instant, n *core.Node) { n.Cancel(now, p.id, outcome, graceful) })
}

// fail ends the job at once, because an input cannot be delivered. It does not wait.
func (p *primary) fail(err error) {
	p.failure.CompareAndSwap(nil, &err)
	p.stop(job.Sites, false)
}

// err returns the argument of fail if that has caused the job's end, and otherwise nil.
func (p *primary) err(end core.JobEnded) error {
	failure := p.failure.Load()
	if failure == nil || end.Outcome != job.Sites {
		return nil
	}
	return *failure
}

// hurry ends the grace period of a job that is being stopped. It does not wait.
func (p *primary) hurry() {
	p.agent.Do(func(now mono.Instant, n *core.Node) { n.Hurry(now, p.id) })
}

// awaitsOnlyUnheard calls [core.Node.AwaitsOnlyUnheard].
func (p *primary) awaitsOnlyUnheard(ctx context.Context) bool {
	return queryNode(ctx, p.agent, func(n *core.Node) bool { return n.AwaitsOnlyUnheard(p.id) })
}

// interrupt cancels the job if it is still running, and waits briefly for its end.
func (p *primary) interrupt() {
	if p.over() || !p.hasJob() {
		return
	}

	p.stop(job.Interrupted, false)
	select {
	case <-p.ended:
	case <-timing.After(p.agent.Context(), haltTimeout):
	}
}

// hasJob reports whether the launcher's node still has the job. That is true from the submission until all
// pilots know that the job has ended.
func (p *primary) hasJob() bool {
	return queryNode(context.Background(), p.agent, func(n *core.Node) bool {
		_, ok := n.Job(p.id)
		return ok
	})
}

// queryNode runs question on the loop of the launcher's node and returns the result. It returns the zero
// value if the node has stopped or ctx is done.
func queryNode[T any](ctx context.Context, a *agent.Agent, question func(*core.Node) T) (none T) {
	var answer T
	if a.Call(ctx, func(_ mono.Instant, n *core.Node) { answer = question(n) }) != nil {
		return none
	}
	return answer
}
