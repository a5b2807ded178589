// Package replica stores versions on a node, and moves them between nodes. A version is a copy of a
// running program's files, such as a checkpoint: see package snapshot.
//
//	pilot ── NewVersion ──► launcher ── Replicate ──► a node of another site
//	  ▲                        │                              │
//	  └────────── fetch ───────┴──────────── fetch ───────────┘
//
// While the launcher is unreachable, pilots send their checkpoints to depots: hubs that the launcher
// has named in advance. A depot keeps the newest checkpoints, and reports them when the launcher returns.
//
//	pilot ── Deposit ──► a hub ◄── DepotOrder ── launcher
//
// A node serves a version to any peer that knows its ticket, a random secret ID. Only the launcher
// and the pilots that run the job learn the ticket of an unencrypted version. A node holds a version
// until the launcher orders it to drop the version, or until the node leaves.
package replica
