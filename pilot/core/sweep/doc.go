// Package sweep has what belongs to the tasks of a sweep: the file with their arguments
// ([Table]), the file with their short outputs ([Output]), and the two pure machines that see to
// each task being run and its result being home.
//
// A sweep is a job whose workers do not run the program once, but task after task. A task has an
// index, from 0 on, by which messages name it, and the user's number, which the table has.
//
//	launcher            Dispatcher (its primary)              Queue (a pilot's)  executor
//	InputRequest  <───  own inputs of a batch
//	Prepared      ───>  Tasks: batches, recalls         ───>  TaskBatch    ───>  runs them
//	                    TaskReport: bundles of results  <───  TasksEnded   <───  a bundle
//	BundleCollect <───  results that count
//	Gathered      ───>  Tasks: the last stored bundle   ───>  BundleAck    ───>  removes them
//
// The one rule to know: each start of a task is an attempt, and one of them counts: the newest or, when its
// pilot was lost and is back with the result first, the one before. Whatever comes of others is dropped,
// so that a task's result is from one attempt only.
//
// A pilot that must leave at a known time gives the hub of its site the bundles that are not at home. The hub
// has a Queue as well, in which they are numbered anew, and stands in the pilot's place from then on.
//
// The primary may change (see package core). A pilot keeps the record of its tasks with their results: it tells the
// new primary which tasks it holds, and reports again all bundles that are not at home. The first result of a
// task counts, whoever has started it. A manager's Dispatcher gathers nothing; it notes where each result lies,
// and runs the task again if that node dies.
//
// For the executor: a [TaskBatch] is a batch of tasks to run, in order, by the job's workers that are
// there; with Recall set it takes back those of them that have not begun. Every task that was
// handed over is answered once, with a [wire.TaskEnd] in some bundle. One that was taken back, or
// whose worker was told to stop, has [wire.ExitDrained] as its exit's reason: it runs elsewhere, and
// its answer does not wait for others. Bundles are numbered from 1 on, without a gap, and given to
// the node's TasksEnded; [BundleWait] and BundleBytes say when. What a bundle holds stays until a
// [BundleAck] names it or a later one. The program's wall time is that of a task.
//
// For the launcher: a [BundleCollect] asks for the results of a bundle, and is answered once. They are put
// into their place when the event TasksDone names their tasks: meanwhile another attempt may
// have come to count. A task that is done can run again, when its host turns out to be broken; the
// event TasksAgain tells of that, and what the later attempt leaves replaces what is there. Results that home
// cannot take count as gathered once the launcher has had them stay on their host, see [wire.Stay].
// The launcher answers each TasksDone with Recorded when the results and their rows in the table are on its
// disk. Only then is the bundle at home, so neither a killed launcher nor a power cut loses a result.
package sweep
