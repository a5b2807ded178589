// Package oar is the dialect of OAR 2.5 and 2.6 for package batch.
//
// OAR stores a command line instead of a script, and oarstat shows that line to every user. The dialect
// packs the job script into the command line. It does not declare a private script, so the engine rejects
// jobs with input or files. A secret reaches a job only through a shared directory.
//
// OAR allocates cores and GPUs, and each core comes with a share of its node's memory. A job's memory is
// therefore not part of the request. A constraint is an SQL condition on the properties of the resources.
// Ordinary users cannot list the queues, so oarsub is the first to reject an unknown one.
//
// The commands read and write OAR's database directly. While the server is down, oarsub and oardel fail,
// but their requests take effect when it returns. The tasks of an array have ordinary job IDs.
//
// OAR ends a job with SIGKILL. A job that requests a warning gets SIGTERM first, both when this dialect cancels
// it and shortly before its wall time ends. That signal reaches only the job's first process.
//
// Multi-node jobs and commands inside a job are not supported.
package oar
