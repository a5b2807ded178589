package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// An Event is a notification for the user of a node. It is one of [PeerUp], [PeersDown], [Remains],
// [Misbehaved], [WorkerChanged], [PilotExcluded], [PilotSandboxed], [GangDispersed], [GangWaits],
// [SlotsBorrowed], [TasksDone], [JobStopping], [WorkersLinger],
// [TasksRequeued], [ResultsLost], [SweepNotice], [SiteCovered] and [JobEnded].
type Event any

// A node's view of the overlay, and the overlay's events.
type (
	Overview = member.Overview
	Silence  = member.Silence

	PeerUp     = member.PeerUp
	PeersDown  = member.PeersDown
	Remains    = member.Remains
	Misbehaved = member.Misbehaved
)

// WorkerChanged reports a state change of an attempt in a job that this node manages.
type WorkerChanged struct {
	Key    wire.Key
	Change job.Change
	Peer   wire.Peer   // the attempt's pilot, as far as it is known
	PID    int         // the worker's process ID; set while the process runs
	Result wire.Result // the worker's exit status and outputs; set for job.Exited and later changes
	From   wire.From   // set when Granted: the state from which the attempt resumes
	Reason wire.Reason // why the attempt was lost or stopped, or why output files are missing

	Placement job.Placement // where the worker runs and which network it uses; set when Granted
	Adopted   bool          // for Granted and HeldByHub: that happened under an earlier primary
}

// SiteCovered reports that a site's ability to continue a job without the launcher has changed.
type SiteCovered struct {
	Job      wire.JobID
	Site     string
	Coverage job.Coverage
	Caches   bool // the site is ready only once its hub has cached the job's files
	Lends    bool // the site can exchange a sweep's tasks with another site
	Pinned   bool // no site can, because the tasks have their own input files
	Unshared bool // the site lacks its share of a sweep's tasks, because a new launcher still withholds them
}

// PilotSandboxed reports that a pilot has begun to run a job's workers in a sandbox.
type PilotSandboxed struct {
	Job     wire.JobID
	Peer    wire.Peer
	Sandbox wire.Sandbox
}

// PilotExcluded reports that a job assigns no more workers to a pilot, for example because workers
// repeatedly fail to start there.
type PilotExcluded struct {
	Job    wire.JobID
	Peer   wire.Peer
	Reason wire.Reason
}

// GangDispersed reports that the slots reserved for a gang (a job whose workers must start together) were
// released, because its other workers found no slots in time. The job retries after a pause.
type GangDispersed struct {
	Job           wire.JobID
	Held, Missing int           // workers with slots, and workers without
	Waited, Pause time.Duration // how long the slots were held, and the pause before the retry
	Idle          time.Duration // core time that the job has held without using it so far
}

// GangWaits reports that the launcher starts no workers of a gang, because sites that it cannot reach may be
// running the gang. That lasts until they answer, or for the job's lease.
type GangWaits struct{ Job wire.JobID }

// TasksDone reports that the launcher has stored the results of some tasks of a sweep.
type TasksDone struct {
	Job    wire.JobID
	Peer   wire.Peer   // the pilot that ran the tasks, as far as it is known
	Bundle wire.Bundle // the tasks' results, without superseded attempts; a zero Root means that there were no files
}

// TasksRequeued reports tasks that have ended but will run again.
type TasksRequeued struct {
	Job    wire.JobID
	Peer   wire.Peer
	Ended  []wire.TaskEnd
	Reason wire.Reason
}

// ResultsLost reports that finished tasks or workers run again, because no copy of their results is left.
type ResultsLost wire.ResultsLost

// A SweepNotice reports a decision of a sweep that the user should know about.
type SweepNotice struct {
	Job    wire.JobID
	Peer   wire.Peer // the pilot that the decision concerns, if any
	Reason wire.Reason
}

// JobStopping reports that a job starts no further workers, and waits for the running ones to exit. It precedes the
// changes of those workers. A job that ends at once has no such event.
type JobStopping struct{ Job wire.JobID }

// WorkersLinger reports that a job which is being stopped waits for workers that are using their grace period, or for
// pilots that do not answer.
type WorkersLinger struct {
	Job    wire.JobID
	Count  int
	Silent []wire.Peer
}

// JobEnded is the last event of a job.
type JobEnded struct {
	Job     wire.JobID
	Outcome job.Outcome
	Exit    int         // exit status for the user
	Reason  wire.Reason // zero if the job succeeded

	// Idle is the core time for which slots were reserved for the job but unused, while the job waited for
	// more slots.
	Idle time.Duration

	TimedOut bool // see [job.End]
}

// SlotsBorrowed reports that a pilot on a busy host is going to run workers of a job at the lowest
// priority. See [Config.Borrow].
type SlotsBorrowed struct {
	Job  wire.JobID
	Peer wire.Peer
}
