// Package roster tells each pilot of a job where all the job's workers are.
//
// The job's primary writes the [Table] from the events of its core. A pilot follows it from
// its first grant until the job is dropped, on a stream that it opens again when it breaks:
//
//	pilot                                   primary
//	hello: job, address, a free port  ───>  only from a pilot that has a grant
//	                                  <───  update: all ranks
//	                                  <───  update: the ranks that have changed, ...
//
// The one rule to know: the table is the primary's word, so pilots use it to decide who
// belongs to the job ([Job.Granted]). While the primary is away the last table stays in force.
//
// Sweeps and jobs of one worker have no roster.
package roster
