package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// An Event is a notification for the user of a node. It is one of [PeerUp], [PeersDown], [Remains],
// [Misbehaved], [WorkerChanged], [PilotShunned], [GangDispersed], [SlotsBorrowed], [TasksDone],
// [TasksAgain] and [JobEnded].
type Event any

// A node's view of the overlay, and the overlay's events.
type (
	Overview = member.Overview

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
	PID    int         // set while the process runs
	Result wire.Result // set from Exited on
	From   wire.From   // set when Granted: the state from which the attempt resumes
	Reason wire.Reason // why the attempt was lost or stopped, or why output files are missing

	Placement job.Placement // set when Granted
}

// PilotShunned reports that a job accepts no more claims from a pilot, because workers repeatedly fail to
// start there.
type PilotShunned struct {
	Job    wire.JobID
	Peer   wire.Peer
	Reason wire.Reason
}

// GangDispersed reports that the slots held for a gang were released, because the rest of the gang found
// no slots in time. The job retries after a pause.
type GangDispersed struct {
	Job           wire.JobID
	Held, Missing int           // workers with slots, and workers without
	Waited, Pause time.Duration // how long the slots were held, and the pause before the retry
	Idle          time.Duration // core time that the job has held without using it so far
}

// TasksDone reports that the launcher has stored the results of some tasks of a sweep.
type TasksDone struct {
	Job    wire.JobID
	Peer   wire.Peer   // the pilot that ran them, as far as it is known
	Bundle wire.Bundle // has only the attempts that count; a zero Root means that there were no files
}

// TasksAgain reports tasks that have ended but will run again.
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

// SlotsBorrowed reports that a pilot on a busy host is going to run workers of a job at the lowest
// priority. See [Config.Borrow].
type SlotsBorrowed struct {
	Job  wire.JobID
	Peer wire.Peer
}
