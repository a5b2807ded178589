// Package core makes the decisions of an agent. A [Node] combines the overlay, the slots and all jobs of
// one node in one pure state machine.
//
// The design follows etcd's raft. The code around a Node, called its shell, reports each input by calling
// a method: a link came up, a message arrived, a worker exited, or time passed. The shell then gets the
// resulting effects from [Node.Ready] and carries them out:
//
//	node.Receive(now, from, msg)
//	for _, s := range node.Ready().Sends { transport.Send(s.To, s.Msg) }
//	timer.Reset(node.Next() - now)
//
// Effects may fail. The shell drops a message that it cannot send, so the Node repeats every important
// message until the receiver acknowledges it. The shell answers each fetch exactly once with Fetched, each
// start or kill with Started and Exited, and each collect with Collected.
//
// A Node has three parts:
//   - its membership in the overlay (package member);
//   - its own slots, and its information about free slots elsewhere;
//   - its jobs: those of which it is the primary (type jobs), and those for which it runs workers (type hosting).
//
// A Node has no goroutine, lock, socket, clock or source of randomness of its own, and is deterministic.
// One goroutine drives it: a select loop in the agent, or an event heap in the simulation. Time is a
// duration since an arbitrary origin, on a clock that advances during suspend. Bulk data never passes
// through a Node.
//
// # Managers
//
// A job can continue without its launcher. The launcher keeps each site's managers up to date. They are
// the site's hub and then two of its pilots, or one in a sweep, and they have a signed mandate. Every primary sends an
// advert each beat (10 s). A manager takes over when it hears from no leader that precedes it.
//
// In a sweep, the launcher divides the open tasks into one partition per site:
//
//	launcher ── Appointment ──> hub (after 3 silent beats), pilot (5, and the site's timeout)
//	primary  ── Advert ───────> a pilot, or a hub with results, follows the first leader that it hears
//	         <─ Rejoin ──────── its workers, the tasks that it holds
//	         ── Rejoined ─────> new ranks; the workers continue
//	         <─ TaskReport ──── all bundles that have not reached the launcher
//
// Managers that reach each other also lend each other tasks, so that no site's partition waits for its batch queue
// while another site is idle; see [sweep.Loans].
//
// A launcher takes the sweep back in the same way, when it wakes up or replaces a killed launcher. There
// is no election. If two managers are active at once, a task may run twice. No other harm results, because
// only the launcher counts results, orders their removal and ends the job.
//
// A gang cannot be divided. The sites that reach each other without the launcher form a group, and all
// managers of a group have one order of succession: the hubs, and then the pilots.
//
//	primary  ── Ranks ────────> the standby managers, after each change
//	         ── Advert ───────> a pilot, or a hub with results, follows the first leader that it hears
//	         <─ Report ──────── all its workers, with their generation
//
// There is no election here either, but a primary acts only while most workers follow it. Package job has
// the rules.
package core
