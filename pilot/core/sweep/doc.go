// Package sweep dispatches and retries the tasks of a sweep. It defines the file with the tasks' arguments
// ([Table]), the file with their short outputs ([Output]), and two pure state machines, [Dispatcher] and
// [Queue], which ensure that each task runs and that its result reaches the launcher.
//
// A sweep is a job whose workers run task after task instead of running the program once. Messages
// identify a task by its index, which starts at 0. The table maps the index to the user's task number.
//
//	launcher            Dispatcher (its primary)              Queue (a pilot's)  executor
//	InputRequest  <───  own inputs of a batch
//	Prepared      ───>  Tasks: batches, recalls         ───>  TaskBatch    ───>  runs them
//	                    TaskReport: bundles of results  <───  TasksEnded   <───  a bundle
//	Collect       <───  results that count
//	Collected     ───>  Tasks: the last stored bundle   ───>  Discards     ───>  removes them
//
// Each start of a task is an attempt, and only one attempt counts. Normally that is the newest. The
// previous attempt counts instead if its pilot was lost and then returns with the result first. The
// results of other attempts are dropped, so a task's result comes from a single attempt.
//
// A pilot gives the hub of its site a copy of each bundle that the launcher does not collect soon. The hub
// has its own Queue, which renumbers the bundles and reports them too. The launcher downloads one copy, and
// both nodes keep theirs until it is delivered; see held.go.
//
// The primary may change (see package core). Each pilot therefore keeps a record of its tasks and their
// results. It sends the new primary the list of tasks that it holds, and reports all undelivered bundles
// again. The first result of a task counts, regardless of which primary started the task. A manager's
// Dispatcher collects no results. It records which node has each result, and runs the task again if that
// node's batch job ends before the hub has a copy.
//
// The Dispatcher leaves these decisions to parts of its own:
//
//   - [Hosts] pauses hosts on which tasks fail (see package blame), and stops a sweep in which all tasks fail.
//   - [Deaths] finds tasks that kill their pilots.
//   - timing.go keeps tasks away from pilots that would end first, and ends tasks that outlast every pilot.
//   - [Guests] protects the sweep from guests.
//   - [Takeover] and [Shares] let other nodes manage the sweep.
//   - [Loans] moves tasks between the managers of different sites.
//
// A guest can neither fail a task nor keep it forever while the user's own sites can run it; see guests.go.
//
// The executor's contract is as follows. A [TaskBatch] is a batch of tasks that the job's workers on the
// pilot run in order, after those that wait unless First is set. With Recall set, it withdraws those of the listed tasks that have not started. The
// executor answers every task that it received exactly once, with a [wire.TaskEnd] in some bundle. A task
// that was recalled, or whose worker was asked to stop, has the exit reason [wire.ExitDrained]. Such a
// task runs elsewhere, and its answer is sent without waiting for other tasks. If the whole job is
// stopped, a running task has results instead; see [wire.Exit.Stopped]. Bundles are numbered
// consecutively from 1 and passed to the node's TasksEnded. [BundleWait] and BundleBytes determine when a
// bundle is closed. The executor stores a bundle's files until the effect Discards names it.
// The program's wall time limit applies to each task.
//
// In a batch job the executor delays each closed bundle, because a scheduler's signal may have ended its tasks. It calls
// the node's TasksExited at once, so that the delay does not hold up the next tasks.
//
// A bundle that has only short outputs may carry a copy of them, so that the launcher need not download it.
//
// The launcher's contract is as follows. A [Collect] requests the results of a bundle, and is
// answered once. The launcher moves the results into place only when a TasksDone event names their tasks,
// because another attempt may have become the one that counts in the meantime. A finished task can run
// again if its host turns out to be broken. The TasksRequeued event reports that, and the later attempt's
// output files replace the earlier ones. The launcher answers each TasksDone with Recorded when the results and
// their rows in the table are on its disk. Only then is the bundle delivered, so neither a killed launcher nor a power
// cut loses a result. Results that the launcher cannot store count as collected too, so their tasks do not run again, but
// the acknowledgement lists them as exceptions.
package sweep
