// Package executor runs the workers of a pilot. It downloads their files, starts their processes,
// streams their output to the launcher, and collects their result files.
//
// An [Executor] receives the effects of the core from the agent's loop. Each start of a worker is
// an attempt, which has its own goroutine and reports every step to the core. The attempt keeps
// the worker's results until the core discards them.
//
// Workers, the tasks of a sweep and the command servers behind "zorilla shell" all start through
// one pipeline, which pipeline.go lists. Each stage prepares one aspect of a launch and returns a
// function that undoes it. To add a feature to workers, add a stage.
//
// An early stage gets the worker's [isolation.Plan], and creates the enclosure in which all its
// processes start. A driver starts them on the host, in a container engine or in a virtual machine.
// The other stages do not know which driver that is. They ask the plan what the worker's root
// directory can do, and pass the paths that the worker needs to the enclosure.
package executor
