// Package steal distributes numbered tasks over the workers of a job by work stealing. Workers may join
// and fail at any time.
//
// The pool elects a leader, which starts with all tasks in its queue. A worker whose queue is empty steals
// half of the queue of another worker. As in Satin, it sends one request to a random worker at its own
// site and one to a worker at another site at the same time, so that it need not wait for the distant
// worker.
//
//	thief ── steal ──> victim               reply: ranges of tasks
//	worker ── report ──> leader ── report ──> deputy
//
// Every second, each worker reports its new results and the tasks that it holds. The leader queues all
// tasks that are neither done nor held by any worker. It does so after half a minute, or earlier if little
// work remains. This recovers from the loss of a worker, of a message, and of the leader itself. Only the
// first result of each task is used.
//
// A new leader receives all results that the surviving workers have. To preserve the results of dead
// workers too, the leader forwards all results to a deputy at another site.
//
// [Worker] does no I/O, so it also runs in the simulation. [Run] connects it to a pool, sockets and
// goroutines.
package steal
