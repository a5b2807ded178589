package sweep

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// When the executor closes the bundle that it fills: when a worker finds no task that waits, when
// it has [wire.MaxEnded] tasks or BundleBytes, and when its first task ended [BundleWait] ago.
const BundleBytes = 1 << 20

// BundleWait returns for how long the first task of a bundle waits for others, when the job's first task
// here ended so long ago. The user sees the first results soon; later on fewer messages count for more.
func BundleWait(sinceFirst time.Duration) time.Duration {
	return min(max(sinceFirst/10, 100*time.Millisecond), maxBundleWait)
}

const maxBundleWait = 2 * time.Second

// TaskBatch gives the executor a batch of tasks, or takes tasks back.
type TaskBatch struct {
	Job   wire.JobID
	Batch wire.Batch // not to be changed
}

// BundleAck says that the bundles up to this one are at home: what they hold can be removed.
type BundleAck struct {
	Job    wire.JobID
	Bundle uint64
}

// InputRequest asks the launcher for the file set with the own inputs of a batch's tasks.
type InputRequest struct {
	Job   wire.JobID
	Batch wire.Batch // not to be changed; its Root is what is asked for
}

// BundleCollect asks the launcher to fetch what tasks left. Its bundle names only those that are wanted.
type BundleCollect struct {
	Job    wire.JobID
	Node   wire.NodeID // where it is
	Bundle wire.Bundle // not to be changed
}

// Done tells that results of tasks are at home.
type Done struct {
	Node   wire.NodeID
	Bundle wire.Bundle // with those tasks only that count
}

// Again tells that tasks that have ended will run once more.
type Again struct {
	Node   wire.NodeID
	Ended  []wire.TaskEnd
	Reason wire.Reason
}

// Broken tells that a host gets no more tasks.
type Broken struct {
	Node   wire.NodeID
	Reason wire.Reason
}

// Order is a message to a pilot.
type Order struct {
	To  wire.NodeID
	Msg *wire.Tasks
}

// Effects are what a [Dispatcher] or a [Queue] wants done. Their methods append to the Effects they
// are given.
type Effects struct {
	Orders         []Order
	InputRequests  []InputRequest
	BundleCollects []BundleCollect
	Done           []Done
	Again          []Again
	Broken         []Broken

	Reports     []*wire.TaskReport // to the primary
	TaskBatches []TaskBatch
	BundleAcks  []BundleAck
}
