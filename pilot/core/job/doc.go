// Package job contains the two state machines of a job: the [Primary], which manages it, and the
// [Pilot], which runs some of its workers.
//
// A job has workers with the ranks 0 to Want-1. Each start of a rank is an attempt. Only the
// newest attempt of a rank counts. The primary answers a report about an older attempt with a
// Stop, so the outputs of a rank always come from one attempt.
//
//	            claim             report         collected
//	(no attempt) ───> granted ─┬─> staging ─> running ─> exited ─> done
//	      ^                    └──────┴──────────┴─────────┐
//	      └──── replace, retry: a newer attempt <──────── lost
//
// The Primary itself only turns claims into attempts and tracks those. One of two policies decides
// how many workers are wanted, what follows when an attempt ends, and when the job is over:
//
//   - In a [Gang], each worker runs the program once, and its outputs are the job's results.
//   - In a [Sweep], the workers run tasks, and the job ends when the last task has ended.
//
// A Primary keeps its pilots in a [PilotSet] and their claims in a [Gathering]. A Pilot consists of a [Leadership]
// (whom it obeys), a [TaskQueue], a [WorkerSet], a [Reporter] and [Handovers]. Callers use these parts directly.
//
// While the launcher is away, a manager is the Primary; see [ManagerSpec]. It makes the same decisions,
// but leaves all results with the pilots and hubs. The type takeover has the rules by which a gang
// changes its primary without running as two halves.
//
// Both state machines are level-triggered. Messages carry values that only grow (claim numbers,
// attempts, worker states). They may be lost, duplicated and reordered, and they are repeated
// until the other side acknowledges them.
//
// The package is pure and transfers no files. Slots are found by
// [github.com/zorilla-grid/zorilla/overlay/flood].
package job
