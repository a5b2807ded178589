// Package provision gets pilots to the sites of a session, and leaves nothing there.
//
// A [Site] is one site's part in a session: its login, its hosts, its hub and its pilots.
// The site's kind decides how pilots get there. On this machine they are processes that dial
// this node. On hosts the launcher starts them over the login. A queueing system starts them
// when it has room; they join at the hub on its head node or, where it has no shell, at the public
// hub of another site. At a cloud the hosts are rented first, see package cloud.
// The backend declares the kind before any login ([gat.Kind]).
//
// The one rule: everything goes into the ledger before it is made, so that a later clean-up
// knows where to look even if this process has died.
//
// The package knows nothing of programs, files and workers. [Shared] holds what sites need of
// their session. Of its jobs they know only how much these want, all together.
//
// # Who waits for whom
//
// Each may wait for those to its right, and never for one to its left:
//
//	work on logins > the node's loop > a queue site's loop > the jobs' lock > a site's lock
//
// One goroutine owns the state of each queue (see queueLoop). The two locks guard counters
// and lists; nobody holds them during I/O.
//
// # Plans
//
// [PlanSite] describes what a run would do at each site: logins, files, ports,
// submissions and scripts. It logs in nowhere. Package provision does what is described
// here, so the two change together.
package provision
