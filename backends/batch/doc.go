// Package batch is the engine for batch schedulers. It builds a [gat.Backend] from a [Dialect] and a
// shell. A dialect knows one scheduler's commands, their arguments and their output, as pure functions
// from text to text. A shell is any backend that can run commands. Slurm over ssh and Slurm on this
// machine therefore need no code of their own: [New] serves both "slurm+ssh" and "slurm+local".
//
// The scheduler's job listing is not fully trusted. A listing that fails, is truncated or is empty gives
// an error of class [gat.Transient] and never means that a job has ended. A job that is missing from a
// valid listing is looked up in the scheduler's accounting, and is [gat.Unknown] if it is missing there
// too. The caller that waits for the job decides when it is lost.
//
// A submission is one remote command, with the job script on its standard input. An array of jobs is one
// submission, and many jobs are cancelled with one command. All logins of a user share one status command
// per interval through [gat.Target] Polls. No shell interprets the user's input: arguments, environment,
// paths and files appear in the script as data. The engine holds only state that it can safely discard. It
// never retries, polls or logs by itself.
//
// A job's input and files may be secret, and some schedulers show a job's script to every user. The engine
// therefore rejects such jobs unless the dialect declares PrivateScript. A custom dialect cannot declare
// it, because nothing limits what its submit command does with the script.
//
// Commands and jobs do not inherit environment variables that come from another job or that filter the
// output of the user's commands. See [Variables].
package batch
