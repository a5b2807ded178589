// Package roster distributes the locations of a job's workers to all pilots of the job.
//
// The job's primary builds the [Table] from the events of its core. A pilot follows the table from
// its first grant until the job is dropped, on a stream that it reopens after a failure:
//
//	pilot                                   primary
//	hello: job, address, a free port  ───>  only from a pilot that has a grant
//	                                  <───  update: all ranks
//	                                  <───  update: the ranks that have changed, ...
//
// Only the primary writes the table, so pilots use it to decide which nodes belong to the job.
// While the primary is unreachable, the last table stays valid.
//
// Sweeps and jobs of one worker have no roster.
package roster
