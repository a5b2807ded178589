// Package home brings the results of one job to this machine.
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
package home
