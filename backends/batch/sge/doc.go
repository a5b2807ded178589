// Package sge is the dialect of the Grid Engine family (SGE 6.2, Son of Grid Engine, Univa and Open Grid
// Scheduler) for package batch.
//
// Grid Engine allocates slots, not nodes, and every site chooses its own names for parallel environments
// and resources. The dialect finds them in the output of qconf. A job with more than one core gets a
// parallel environment whose allocation rule puts all slots on one host. A multi-node job gets one with a
// fixed number of slots per host. Memory is requested through the resource that the site uses for it. If
// the site has nothing suitable, the error names the flag to set as native.
//
// qstat drops a job when it ends, and qacct has its record a little later. In between, the job is unknown.
// A job that is deleted while queued leaves no record. Jobs are submitted with -w e, which makes the
// scheduler validate them, because it otherwise accepts jobs that no queue can ever run. Job IDs have the
// form 7, or 7.3 for an array task.
//
// qstat applies the flags in ~/.sge_qstat before the dialect's, so the dialect always names the job states
// to list. Otherwise a user's default to show only running jobs would hide the queued jobs, and a default
// to list queues would hide all jobs. The flags in ~/.sge_request apply unless the dialect overrides them,
// as it does for -b y, with which a script is treated as a binary and does not start.
//
// A command can be run inside a running job if its parallel environment has control_slaves. An execution
// daemon then accepts tasks for the job (qrsh -inherit) from any submit host, given the job's number, one
// at a time for each slot. The task's host connects back to qrsh on a port that the system chooses. If a
// firewall lets nodes reach only the qmaster, this fails, and the nodes cannot reach a hub either.
package sge
