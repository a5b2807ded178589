// Package replica stores versions on a node, and moves them between nodes. A version is a copy of a
// running program's files, such as a checkpoint: see package snapshot.
//
//	pilot ── NewVersion ──► launcher
//	  ▲                        │
//	  └────────── fetch ───────┘
//
// A pilot also sends each checkpoint to a depot: the hub of its site. The launcher sends a depot the checkpoints that
// the site's tasks may need and that it lacks, and tells it which of its own are outdated. While the launcher is away,
// the depot answers the tasks that start at its site, but only if it is sure that no newer checkpoint exists. Other
// tasks wait for the launcher.
//
//	pilot ── Deposit ──► hub ◄── DepotOrder, Deposit ── launcher
//
// A pilot keeps a list of the tasks that may have a checkpoint. If there is no hub, the other tasks can still start.
// While the launcher is away, it holds the checkpoints that no hub has on a disk of its own; see [PilotDisk]. If their
// program ends, the pilot lists them when the launcher is back.
//
// A node serves a version to any peer that knows its ticket, a random secret ID. Only the launcher, the depot
// and the pilots that run the job learn the ticket. A node holds a version until the launcher orders it to drop
// the version, or until the node leaves. The checkpoints of an open depot outlive their hub; see [Node.KeepDepots].
package replica
