// Package replica holds the versions of package snapshot on a node, and moves them between nodes.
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
// A node serves a version to any peer that knows its ticket. Only the launcher and the pilots with a
// grant learn the ticket of an unencrypted version. A node holds a version until the launcher orders
// it to drop the version, or until the node leaves.
package replica
