package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Fetch asks the agent to download a job's files. The agent reports the outcome once.
type Fetch struct {
	Job   wire.JobID
	Root  wire.Digest   // digest of the manifest
	From  []wire.NodeID // nodes that can serve the files; the last one is their original source
	Times wire.Digest   // digest of the files' modification times
	Swarm int64         // as in [wire.Program]
	Size  int64         // total size of the files in bytes; 0 means unknown
}

// Start asks the agent to start a worker's process. The agent reports once when the process is running and
// again when it has ended. For a failed start it reports only the end.
type Start struct {
	Key     wire.Key
	Primary wire.NodeID   // the node that receives the worker's output; never a manager, see [PrimaryChange]
	Slots   []int         // indices of the worker's slots, ascending
	Size    int           // total number of workers that the job needs
	Program *wire.Program // must not be modified
	From    wire.From     // files changed by an earlier attempt, which overwrite the program's files

	// The following fields are for the records of the worker's results; see package pilot/held.
	Handover wire.Handover // lacks the bundle
	Pilot    wire.Peer     // this node

	LowPriority bool // other users occupy the cores, so the worker must run at the lowest CPU priority
}

// Kill asks the agent to stop a worker's process. Its exit is reported like any other. A second Kill for
// the same worker shortens the grace period.
type Kill struct {
	Key    wire.Key
	Grace  time.Duration // delay between the termination signal and the kill signal
	Reason wire.Reason
	Save   bool // save all changed files for the next attempt

	// AfterTask lets a worker of a sweep finish its current task. It gets no signal, unless another Kill follows.
	AfterTask bool
}

// Collect asks the primary's agent to download a bundle. A request for a worker's results is cancelled once the
// worker is reported as [Lost] or the job has ended.
type Collect = sweep.Collect

// Update is a [Change] of an attempt.
type Update struct {
	Key    wire.Key
	Change Change
	Node   wire.NodeID // the attempt's pilot
	PID    int         // the worker's process ID; set while the process runs
	Result wire.Result // the worker's exit status and outputs; set for Exited and later changes
	From   wire.From   // set when Granted: the state from which the attempt resumes; see [Start]
	Reason wire.Reason // why the attempt was lost or stopped, or why output files are missing

	Placement Placement // where the worker runs and which network it uses; set when Granted
	Adopted   bool      // for Granted and HeldByHub: that happened under an earlier primary
}

// End describes how a job ended.
type End struct {
	Outcome Outcome
	Exit    int         // exit status for the user
	Reason  wire.Reason // zero if the job succeeded

	TimedOut bool // the job was stopped, and some pilot had not reported its results by the deadline
}

// Sandboxed reports that a pilot has begun to run the job's workers in a sandbox.
type Sandboxed struct {
	Node    wire.NodeID
	Sandbox wire.Sandbox
}

// Excluded reports that a job assigns no more workers to a pilot.
type Excluded struct {
	Node   wire.NodeID
	Reason wire.Reason
}

// Dispersed reports that a job whose workers must start together has released its reserved slots, because
// it did not get enough slots in time.
type Dispersed struct {
	Held    int           // workers that had slots
	Missing int           // workers that had no slots
	Waited  time.Duration // time since the first slots were held
	Pause   time.Duration // delay before the gang retries
}

// Work holds the effects of a [Pilot] that reach the node's shell unchanged, as a part of core.Effects, which
// explains the lines about roles.
type Work struct {
	// RosterWatches are the jobs whose worker locations the node must track until the job is dropped.
	// The shell handles them before it sends any message. Only a pilot gets them.
	// Roles: all.
	RosterWatches []RosterWatch

	// Fetches are the file sets to download for jobs. Each is answered with Node.Fetched.
	// Roles: pilot.
	Fetches []Fetch

	// PrimaryChanges name the nodes to which the workers of a job send their requests and output from now on.
	// Roles: pilot.
	PrimaryChanges []PrimaryChange

	// Kills are the workers to stop. Their exit is reported with Node.Exited, like any other.
	// Roles: pilot.
	Kills []Kill

	// Handovers are the bundles to give to the site's hub. The shell retries until the hub has
	// them or they are discarded. Each is answered with Node.Handed, and each failed try with Node.NotHanded.
	// Roles: pilot.
	Handovers []Handover

	// RetryHandovers asks to repeat the failed tries of Handovers now.
	// Roles: pilot.
	RetryHandovers bool
}

// Effects lists the actions that a state machine of this package requests. Methods append to the Effects
// that they are given, and pass the same buffer on to package sweep. The node acts on all fields other than
// those of [Work] and [sweep.Transfers].
type Effects struct {
	Work
	sweep.Effects

	Starts      []Start
	DroppedJobs []wire.JobID   // jobs whose files can be removed, except the results that have a record
	Freed       []int          // slots that workers no longer use
	Adverts     []*wire.Advert // adverts to sign and send
	Updates     []Update
	Excluded    []Excluded
	Sandboxed   []Sandboxed
	Dispersed   *Dispersed
	NoQuorum    bool          // the launcher has begun to hold back grants, because silent sites may be running the gang
	Halted      bool          // the job has begun to stop, and starts no further workers
	Lingering   int           // number of workers that still run some seconds after the job began to stop
	Unheard     []wire.NodeID // the silent pilots that such a job waits for
	Ended       *End
}

func (fx *Effects) send(to wire.NodeID, m wire.Message) {
	fx.Sends = append(fx.Sends, sweep.Send{To: to, Msg: m})
}
