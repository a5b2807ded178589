// Package checkpoints is the launcher's part of --checkpoint. It copies the checkpoints of a job, and
// chooses the one that a worker starts from.
//
// A pilot announces each complete checkpoint, and the [Tracker] copies it to the launcher. When the copy
// finishes, it continues with the newest checkpoint, so a slow link skips steps and delays nothing.
// Checkpoints that no attempt can use any more are dropped on all nodes. Pilots also send their checkpoints
// to the hub of their own site, which is then called a depot. The Tracker queries the depots before it chooses a
// checkpoint. It tells them which of their checkpoints are outdated, and sends them those that they lack, so that tasks
// can continue while the launcher is away.
//
// If the ranks of one program number their checkpoints with steps, all ranks resume from the same step.
// Copies therefore aim at a step that all ranks have, and a step is retained until a later one is safe for
// all ranks. Tasks of a sweep, and ranks without steps, are independent of each other.
//
// A checkpoint counts as safe on this machine once it is on disk in the output directory, where a rerun
// finds it even if this process is killed.
//
// The files of the package:
//   - catalog.go makes the decisions, without I/O.
//   - tracker.go answers pilots.
//   - copies.go copies and drops checkpoints.
//   - depots.go queries hubs.
//   - pilots.go queries the pilots that have been out of contact.
//   - supply.go sends checkpoints to hubs.
//   - finish.go closes the depots of a job that has ended.
//   - output.go stores checkpoints in the output directory.
package checkpoints
