// Package checkpoints keeps the checkpoints of a job safe, and says which one a worker starts
// with: it is home's part of --checkpoint.
//
// A pilot announces each complete checkpoint. The [Tracker] has it copied to a node of another site,
// and copies it home. Each of the two takes the newest one when it has finished the last, so a slow
// link leaves steps out and delays nothing. What no start can use any more is dropped everywhere.
// A peer needs no grant of the job, so its copy is encrypted. While this machine is away, pilots give their
// checkpoints to hubs, the depots; no start is decided before these were asked.
//
// The one rule: ranks of one program that name steps go on from the same step. So copies aim at a
// step that all of them have, and a step stays until a later one is safe for all. Tasks of a sweep,
// and ranks without steps, are on their own.
//
// book.go decides, without I/O; keeper.go answers pilots; copies.go moves and drops; depots.go asks hubs;
// output.go keeps checkpoints in the output directory, where a rerun finds them even if this process is killed.
// A checkpoint counts as safe on this machine once it is on the disk there.
package checkpoints
