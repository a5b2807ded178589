package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Event is something a user of a node wants to know: [PeerUp], [PeersDown],
// [Remains], [Misbehaved], [WorkerChanged], [PilotShunned],
// [GangDispersed], [TasksDone], [TasksAgain] or [JobEnded].
type Event any

// What a node knows of the overlay, and the events there.
type (
	Overview = member.Overview

	PeerUp     = member.PeerUp
	PeersDown  = member.PeersDown
	Remains    = member.Remains
	Misbehaved = member.Misbehaved
)

// WorkerChanged tells of an attempt in a job of this node.
type WorkerChanged struct {
	Key    wire.Key
	Change job.Change
	Peer   wire.Peer   // its pilot, as far as it is known
	PID    int         // while it runs
	Result wire.Result // from Exited on
	From   wire.From   // when Granted: what it goes on from
	Reason wire.Reason // why the attempt was lost or stopped, or why output files are missing

	Placement job.Placement // when Granted
}

// PilotShunned tells that a job takes no more claims of a pilot, because
// workers keep failing to start there.
type PilotShunned struct {
	Job    wire.JobID
	Peer   wire.Peer
	Reason wire.Reason
}

// GangDispersed tells that slots for a job's first workers were held for as long as
// they may be, and are free again: the job tries again after a pause.
type GangDispersed struct {
	Job           wire.JobID
	Held, Missing int           // workers that there were slots for, and not
	Waited, Pause time.Duration // how long they were held, and will not be
	Idle          time.Duration // core time held in vain, or waited, by the job so far
}

// TasksDone tells that the results of a sweep's tasks are at home.
type TasksDone struct {
	Job    wire.JobID
	Peer   wire.Peer   // the pilot that ran them, as far as it is known
	Bundle wire.Bundle // with those tasks only that count; no Root: there was nothing to bring
}

// TasksAgain tells that tasks have ended, or are done, and will run once more all the same.
type TasksAgain struct {
	Job    wire.JobID
	Peer   wire.Peer
	Ended  []wire.TaskEnd
	Reason wire.Reason
}

// JobEnded is the last event of a job.
type JobEnded struct {
	Job     wire.JobID
	Outcome job.Outcome
	Exit    int         // exit status for the user
	Reason  wire.Reason // zero if the job succeeded

	// Idle is the core time for which slots were held for the job while it
	// waited for others.
	Idle time.Duration
}
