// Package roster distributes the locations of a job's workers to all pilots of the job.
//
// The job's primary builds the [Table] from the events of its core. A pilot follows the table from
// its first grant until the job is dropped, on a stream that it reopens after a failure:
//
//	pilot                                   primary
//	hello: job, address, a free port  ───>  only from a pilot that has a grant
//	                                  <───  update: all pages
//	                                  <───  update: the pages that have changed, ...
//
// If the primary sent every table to every pilot, its traffic would grow with the square of the job's size.
// It therefore sends the table to only a few pilots of each site. It refers each other pilot to a relay, which
// is a pilot of the same site that forwards the table in the same way. The primary signs each table, so a
// relay cannot change it. The primary also announces each version with a new, lost or newly addressed worker. A
// pilot whose relay does not deliver that version gets the table from the primary again.
//
// Every pilot needs the whole table, to list the hosts for its workers and to reach them without the primary. A table
// therefore consists of compactly encoded pages of ranks, which pilots store and forward unchanged. A pilot verifies
// the signature over all pages, but decodes and checks only those whose members it uses.
//
// Only the primary writes the table, so pilots use it to decide which nodes belong to the job.
// The primary may be a manager at a hostile site, so a pilot checks the table's size and network, and each text before its use.
// While the primary is unreachable, the last table stays valid.
//
// The primary of a running job can change, and may itself run workers. A new primary starts with an empty table.
// Workers keep the entry of each rank, and the address of each pilot, until the new table has them.
//
// Sweeps and jobs of one worker have no roster.
package roster
