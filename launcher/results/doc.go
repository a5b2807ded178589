// Package results receives the results of a job and stores them in its output directory. It reaches pilots
// and hubs only through [Holders].
//
// # Receiving results
//
// A [ResultSet] is a bundle: the results of one worker, or of tasks that are sent together. The
// pilot or hub that has a set is its holder. All sets take the same path:
//
//	pilot ─────────────────► [Outputs.Receive] ──► [Outputs.Sync] ──► the holder drops its copy
//	  └──► hub (handover) ──┘        └──► [Outputs.Leave]
//
// While this machine cannot write (see Outputs.Retry), a set waits at its holder. If the job ends first,
// or if the pilot cannot send some files, the set is not acknowledged, so it stays there. A later launcher downloads a
// complete set from a hub.
//
// At the local site, Receive creates hard links to the pilot's files where it can, and downloads the others. The
// pilot's copy thus remains complete until the launcher has synced its own.
//
// A file that this machine cannot represent gets a substitute (see package staging/tree), which [Substitutes] reports.
//
// The stdout and stderr of a worker arrive while it runs. [Outputs] accepts them only from the pilot that
// has the rank's newest attempt. [RestartFiles] stores the files of a stopped worker for its next attempt.
//
// # An output directory at a site
//
// With "--out SITE:/PATH", a [SiteDir] has the hub of that site download each set, before this machine downloads the
// set's logs. The hub renames the results when this machine would, and the holder drops its copy after both have synced.
//
// # Live files
//
// [Mirrors] keeps copies of files that programs are still writing (--live). A live file is only a preview.
// It is stored where the result will be, and is removed when the result is complete or the next attempt
// starts. The result reuses the unchanged parts. An attempt that continues from a checkpoint does not
// write the files again, so [Mirrors.MoveAside] preserves them first.
//
// # The directory of a sweep
//
// A [Dir] stores the results of a sweep's tasks, and a [Reader] reads them:
//
//	DIR/task-17/stdout     the output of task 17, byte for byte
//	DIR/task-17/stderr
//	DIR/task-17/...        the files that it created or changed
//	DIR/tasks.csv          an export of the state, which is never read
//	DIR/outputs            with --pack-logs, the short stdout and stderr of all tasks
//	DIR/replaced/task-3    the results for a row that the sheet no longer has
//
//	DIR/runs/tasks.jsonl         the state of each task
//	DIR/runs/result-files.jsonl  the names of each task's files, by which a rerun notices that some were deleted
//
// The results of a task are replaced in one step, and only when the new ones are complete. If the launcher
// is killed, the next [Open] finds the results of every task that the state lists as done.
package results
