// Package condor is the dialect of HTCondor for package batch.
//
// A pool has no shared file system. The job script is the job's executable, and condor_submit -spool sends
// it to a directory of the schedd that only the user can read. Nothing is transferred back.
//
// HTCondor runs an evicted job again, and holds a job that exceeds its request for disk, memory or time.
// The caller replaces such jobs itself. A job therefore starts at most once. If it is evicted or held
// after its start, it is reported as failed, with the reason, and the schedd removes it.
//
// One condor_q command lists all of the user's jobs. An ended job leaves that list at once, and is looked
// up with condor_history. Job IDs have the form CLUSTER.PROCESS, and one submission is one cluster.
//
// A pool has no queues, so it is described as a single queue with the name "pool".
package condor
