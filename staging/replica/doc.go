// Package replica stores versions on a node, and moves them between nodes. A version is a copy of a
// running program's files, such as a checkpoint: see package snapshot.
//
//	pilot ── NewVersion ──► launcher
//	  ▲                        │
//	  └────────── fetch ───────┘
//
// While the launcher is unreachable, a pilot sends its checkpoints to a depot: the hub of its site. A depot keeps the
// newest checkpoints, and reports them when the launcher returns. Until then it also answers the tasks that start at
// its site, but only if it is sure that no newer checkpoint exists. Other tasks wait for the launcher.
//
//	pilot ── Deposit ──► hub ◄── DepotOrder ── launcher
//
// A node serves a version to any peer that knows its ticket, a random secret ID. Only the launcher, the depot
// and the pilots that run the job learn the ticket. A node holds a version until the launcher orders it to drop
// the version, or until the node leaves.
package replica
