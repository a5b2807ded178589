// Package steal spreads numbered tasks over the workers of a job, which may come and go.
//
// The pool elects a leader, which begins with all tasks. A worker without waiting tasks steals
// half of those of another. As in Satin, it asks a random worker of its own site and one of
// another site at the same time, so that it need not wait for a distant one.
//
//	thief ── steal ──> victim               answer: ranges of tasks
//	worker ── report ──> leader ── report ──> deputy
//
// The one rule to know: each second every worker reports its new results and the tasks that it
// holds. The leader takes all tasks that are neither done nor held: after half a minute, or when work runs short.
// That mends every loss: of a worker, of a message, of the leader itself. Only the first result of a task counts.
//
// A new leader gets all results that the living have. So that those of the dead are among them,
// the leader reports to a deputy at another site.
//
// [Worker] is pure, and also runs in the simulation. [Run] gives it a pool, sockets and threads.
package steal
