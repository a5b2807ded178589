// Package executor runs the workers of a pilot. It downloads their files, starts their processes,
// streams their output to the launcher, and collects their result files.
//
// An [Executor] receives the effects of the core from the agent's loop. Each start of a worker is
// an attempt, which has its own goroutine and reports every step to the core. The attempt keeps
// the worker's results until the core discards them.
//
// Workers and the command servers behind "zorilla shell" start through one pipeline, which
// pipeline.go lists. Each stage prepares one aspect of the start and returns a function that
// undoes it. To add a feature to workers, add a stage. A sweep's worker then runs a few further
// stages for each task, and [classifyTask] decides whether the task's exit is its own.
//
// The stages fill in two values. The [workerSettings] are fixed once the worker has started. The [launch] is the
// state of one process. A stage may modify only the arguments that it receives as pointers:
//
//	func(ctx, *workerSettings, *launch)     decides a setting, such as the worker's directory
//	func(ctx, workerSettings, *launch)      changes only the process, such as its environment
//	func(ctx, workerSettings, *taskLaunch)  changes only one task
//
// An early stage gets the worker's [isolation.Plan], and creates the enclosure in which all its
// processes start. A driver starts them on the host, in a container engine or in a virtual machine.
// The other stages do not know which driver that is. They ask the plan what the worker's root
// directory can do, and pass the paths that the worker needs to the enclosure.
package executor
