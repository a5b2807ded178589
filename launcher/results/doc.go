// Package results keeps at home what the tasks of a sweep leave:
//
//	DIR/task-17/stdout     what task 17 printed, byte for byte
//	DIR/task-17/stderr
//	DIR/task-17/...        files that it made or changed
//	DIR/tasks.csv          what became of each task
//	DIR/outputs            of sweeps of many tasks: what those printed that have no directory
//
// The one rule: results of a task are replaced only when the new ones are whole, in one step.
// Whoever is killed in the middle leaves them as they were, and the next [Open] goes on from
// there: what is in the table is in its directory too.
//
// # Receiving results
//
// [Outputs] brings the results of one job to this machine.
//
// The results of a worker, and those of a bundle of tasks, are a [ResultSet]. All sets take the same path:
//
//	pilot ─────────────────► [Outputs.Receive] ──► [Outputs.Sync] ──► the holder drops its copy
//	  └──► hub (handover) ──┘        └──► [Outputs.Park]
//
// While this machine cannot write ([Fault]), a set waits at its holder. If the job ends first, or if
// the pilot cannot send some files, the set is parked on a host under a lease, and the ledger records
// where.
//
// The stdout and stderr of a worker arrive while it runs. [Outputs] accepts them only from the pilot
// that has the rank's newest attempt. [Saves] stores the files of a stopped worker for its next attempt.
package results
