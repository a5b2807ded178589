package core

import (
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// An outbox collects a node's effects until [Node.Ready] returns them. The zero value is empty.
type outbox struct {
	fx *buffer // nil on an idle node, which saves memory
}

type buffer struct {
	node Effects
	jobs job.Effects
}

func (o *outbox) buffer() *buffer {
	if o.fx == nil {
		o.fx = new(buffer)
	}
	return o.fx
}

// effects returns the part of the buffer to which this package appends.
func (o *outbox) effects() *Effects { return &o.buffer().node }

// jobEffects returns the part of the buffer to which the jobs' state machines append.
func (o *outbox) jobEffects() *job.Effects { return &o.buffer().jobs }

// take removes and returns the effects for the shell. If the node is idle, it frees the buffer.
func (o *outbox) take(idle bool) (fx Effects) {
	b := o.fx
	if b == nil {
		return fx
	}

	fx = b.node
	b.node = Effects{}
	fx.Work = b.jobs.Work
	b.jobs.Work = job.Work{}
	fx.Transfers = b.jobs.Transfers
	b.jobs.Transfers = sweep.Transfers{}
	if idle {
		o.fx = nil
	}
	return fx
}

// emit emits an event for the user of the node.
func (o *outbox) emit(e Event) {
	fx := o.effects()
	fx.Events = append(fx.Events, e)
}
