// Package core decides what an agent does: one [Node] is the overlay, the slots and
// every job of one node composed into one pure machine.
//
// The flow, after etcd's raft: the shell around a Node tells it what happened
// (a link is up, a message came, a worker exited, time passed) by calling its
// methods, then takes what is to be done with [Node.Ready] and does it:
//
//	node.Receive(now, from, msg)
//	for _, s := range node.Ready().Sends { transport.Send(s.To, s.Msg) }
//	timer.Reset(node.Next() - now)
//
// The one rule to know: effects may fail. A message that cannot be sent is
// dropped by the shell; everything that matters is repeated until the other
// side shows that it knows. Fetches, starts, kills and collects are answered
// exactly once each, with Fetched, Started and Exited, and Collected.
//
// A Node has three parts: its membership of the overlay (package member), its slots
// with all that it knows of free slots elsewhere, and its jobs: those that it
// manages, and those of other nodes that it has workers of.
//
// A Node has no goroutine, lock, socket, clock or source of randomness of its
// own: it is driven by one goroutine, in the agent by a select loop and in the
// simulation by an event heap, and does the same thing for the same inputs.
// Time is a duration since any origin of a clock that runs through suspend.
// Bulk bytes never pass through it.
//
// # Managers
//
// A sweep can go on without its launcher. The launcher divides the open tasks into a share for each site,
// and keeps the site's managers up to date: its hub, and then two of its pilots. Each has a signed mandate.
// Every primary sends an advert each beat (10 s), and a manager takes over when nobody before it was heard:
//
//	launcher ── Appointment ──> hub (after 3 silent beats), pilot (5), pilot (7)
//	primary  ── Advert ───────> a pilot, or a hub with results, follows the first leader that it hears
//	         <─ Rejoin ──────── its workers, the tasks that it holds
//	         ── Rejoined ─────> new ranks; the workers go on
//	         <─ TaskReport ──── all bundles that are not at home
//
// A launcher takes the sweep back in the same way, when it wakes or in the place of one that was killed.
// There is no election. Two managers at once may run a task twice, and that is all the harm: only the launcher
// counts results, has them removed, and ends the job.
package core
