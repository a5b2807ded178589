// Package sweep implements [kind.Plan] for a job whose workers run many tasks. It sends the tasks' arguments and files to
// the pilots, and writes their results to the output directory.
//
// The job's primary decides which task runs where, and which of its attempts counts; see package sweep of pilot/core,
// which is imported as coresweep here. The results of a bundle of tasks take this path:
//
//	receiver   downloads the bundle to a temporary directory, and the primary accepts some of its tasks
//	queue      holds that decision, because the primary's loop must not wait for the disk
//	placer     moves the accepted results to their final paths
//	recorder   syncs them, writes their rows to the table, and only then lets the pilot delete the bundle
//
// With --out SITE:/PATH, the hub of that site downloads and places the results instead; see results.SiteDir. A pilot of
// that site asks the hub for both steps itself, and the launcher's requests then only confirm or replace the result.
//
// After a run has ended, [Fetched] takes the place of the receiver and the queue.
//
// A [Run] connects these parts with the others: the snapshot of the inputs, the tasks' own files (ownInputs), the hosts and
// guests on which the dispatcher waits (hosts), and the list of running tasks (watcher).
//
// A rerun starts with a review of the earlier results. One comparison decides whether a task's result is outdated, from the
// records of the run in which the task ended (ownRecord and sharedRecord). Before any task starts, the review sets each
// outdated task to waiting, or else marks it in the table.
package sweep
