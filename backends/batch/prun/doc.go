// Package prun is the dialect of prun, the command by which the clusters of DAS run
// programs: it reserves nodes, starts one process on each, and blocks until they end;
// an interrupt ends them.
//
// The one rule to know: prun is a command, not a queue. A job is a prun that a monitor
// holds at the host logged in to, in a session of its own, so that it outlives the
// login. The monitor's directory, .gat-prun-ID in the home directory, is the job's
// record: it has the script, which the nodes read from there (prun's clusters share
// home directories), the monitor's process, and a mark that the script makes as it
// starts. Until that is there the job is queued. The monitor removes the directory
// when prun ends, and whoever lists jobs removes those whose monitor died; so a job
// that ended is unknown, and its exit status is nobody's.
package prun
