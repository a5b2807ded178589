// Package provision starts pilots at the sites of a session, and removes everything afterwards.
//
// A [Provisioner] manages a set of sites that can change while it runs. It takes a plain [Config] and
// reaches the rest of the launcher only through the small interfaces in [Deps]. It knows nothing of
// programs, files or workers. Of the jobs it sees only their total [Demand].
//
// Every remote resource is written to the ledger before it is created. Package cleanup can therefore
// remove it even if this process dies.
//
// # Kinds of sites
//
// Each kind of site implements the interface kind in a file of its own:
//
//   - local.go: pilots are processes on this machine that dial the launcher's socket.
//   - hosts.go: the launcher starts pilots over a login, on that host or on hosts behind it.
//   - queue_kind.go: a scheduler starts pilots, which join at a hub on the head node.
//   - containers.go: a scheduler starts pilots in containers, which the launcher reaches through its API.
//   - hubless.go: a scheduler starts pilots, which join at a public hub. Nothing runs on a head node.
//   - cloud.go: package cloud rents hosts, which are then used like other hosts.
//
// A kind sizes the pilots for a job ([Requests]), describes what it would do ([Describe]), and
// creates the driver that does it for a running [Site]. Other packages never ask for the kind of
// a site. They ask for its [Traits].
//
// # Sessions
//
// A session is sized for jobs that are not known in advance. If the user has chosen no size, its queues and clouds are
// sized for its sweeps while those run: see enlarge.go and queue_loop_session.go.
//
// # Lock order
//
// Each item below may wait for the items to its right, but never for an item to its left:
//
//	remote operations > the node's loop > a queue's loop > the lock of the Demand > a site's lock
//
// One goroutine owns the state of each queue. The site's lock guards counters and lists, and is never
// held during I/O. The locks of a site's status, login and tokens are leaves.
package provision
