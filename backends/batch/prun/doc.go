// Package prun is the dialect of prun, the command that runs programs on the DAS clusters. It reserves
// nodes, starts one process on each, and blocks until they end. An interrupt kills them.
//
// prun is a blocking command, not a queue. A job is therefore a prun that runs under a monitor process on
// the login host, in its own session so that it outlives the login. The monitor's directory, .gat-prun-ID
// in the home directory, is the job's record. It contains:
//   - the script, which the nodes read from there (prun's clusters share home directories);
//   - the identity of the monitor's process;
//   - a marker that the script creates when it starts. Until then the job counts as queued.
//
// The monitor removes the directory when prun ends, and listing the jobs removes the directories of
// monitors that died. A job that has ended is therefore unknown, and its exit status is not available.
package prun
