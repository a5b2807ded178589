package sweep

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// BundleBytes is the size at which the executor completes the current bundle, which is a group of task
// results that are transferred together. It also completes the bundle when a worker finds no waiting task,
// when the bundle has [wire.MaxEnded] tasks, and [BundleWait] after the bundle's first task ended.
const BundleBytes = 1 << 20

// BundleWait returns how long the executor adds task results to a bundle after the bundle's first task has
// ended. sinceFirst is the time since the job's first task on this pilot ended. The wait starts short so
// that the user sees the first results soon, and grows to save messages.
func BundleWait(sinceFirst time.Duration) time.Duration {
	return min(max(sinceFirst/10, 100*time.Millisecond), maxBundleWait)
}

const maxBundleWait = 2 * time.Second

// TaskBatch gives the executor a batch of tasks, or recalls or cancels tasks.
type TaskBatch struct {
	Job   wire.JobID
	Batch wire.Batch // read-only

	// Cancel makes the executor stop the tasks in Batch.Ranges if they run, and return them if they wait or arrive later.
	// Their exits are then [wire.Exit.Cancelled].
	Cancel bool
}

// InputRequest asks the launcher for the file set with the per-task inputs of a batch.
type InputRequest struct {
	Job   wire.JobID
	Batch wire.Batch // the tasks whose inputs are requested; read-only
}

// Collect asks the launcher to download a bundle. For a worker, that includes its stdout and stderr up to the
// sizes in its result.
type Collect struct {
	Job    wire.JobID
	Node   wire.NodeID // node that stores the bundle
	Bundle wire.Bundle // read-only; lists only the tasks whose results are needed

	// Save is set for a worker that was asked to stop. Its files are the state for its next attempt.
	Save bool
}

// ID returns the identity of the bundle at c.Node.
func (c Collect) ID() wire.BundleID { return c.Bundle.ID(c.Job) }

// Done reports that results of tasks have reached the launcher.
type Done struct {
	Node   wire.NodeID
	Site   string      // the site of Node
	Bundle wire.Bundle // the tasks' results, without superseded attempts
}

// Requeue reports that tasks that have ended will run again.
type Requeue struct {
	Node   wire.NodeID
	Ended  []wire.TaskEnd
	Reason wire.Reason
}

// A Loss reports that finished tasks or workers must run again, because no copy of their results is left.
type Loss struct {
	Site   string // the site that had the results
	Count  int
	Reason wire.Reason // why the node that had the results is gone, or why their download has failed
}

// Broken reports that a pilot gets no more tasks.
type Broken struct {
	Node   wire.NodeID
	Reason wire.Reason
}

// Released reports that a pilot is of no further use to the sweep, and should leave.
type Released struct {
	Node   wire.NodeID
	Reason wire.Reason
}

// A Notice tells the user about a decision. Node is zero if the decision concerns no single host.
type Notice struct {
	Node   wire.NodeID
	Reason wire.Reason
}

// Send is a message to pass to the transport. If there is no link to To, the agent opens one, directly or
// through hubs, and reports it to the node. Until then the agent may drop messages for To.
type Send struct {
	To  wire.NodeID
	Msg wire.Message // must not be modified: other Sends may share it
}

// Transfers are the effects that move tasks and results. They reach the node's shell unchanged, as a part of
// core.Effects, which explains the lines about roles.
type Transfers struct {
	// TaskBatches are the tasks to queue for a sweep's workers, or to take back from that queue.
	// Each queued task is answered once, in a bundle passed to Node.TasksEnded.
	// Roles: pilot.
	TaskBatches []TaskBatch

	// Discards are the bundles that are no longer needed. The shell removes them, and for a worker also its
	// working directory. Every worker that was started is discarded once it has exited, or its job is dropped.
	// Roles: pilot, hub.
	Discards []wire.BundleID

	// Withdrawals are the bundles of tasks that the launcher could not store. The shell stops serving them, and leaves
	// their records for a later launcher.
	// Roles: pilot, hub.
	Withdrawals []wire.BundleID

	// InputRequests ask for the file set with the inputs of a batch of tasks. Each is answered
	// with Node.Prepared. A pilot is never the primary of a sweep whose tasks have such inputs.
	// Roles: launcher, hub.
	InputRequests []InputRequest

	// Collects are the bundles to download. Each is answered with Node.Collected or
	// Node.NotStored. Only the primary of a job gets them.
	// Roles: all.
	Collects []Collect
}

// Effects holds the actions that a [Dispatcher] or a [Queue] requests. Their methods append to the Effects
// that the caller passes.
type Effects struct {
	Transfers

	Sends    []Send
	Reports  []*wire.TaskReport // messages for the sweep's primary
	Done     []Done
	Requeues []Requeue
	Losses   []Loss
	Broken   []Broken
	Released []Released
	Notices  []Notice
}
