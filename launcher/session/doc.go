// Package session holds what outlives a job: the CA, this machine's node, the sites with
// their pilots, and the record of everything made for them.
//
// A [Session] is used in this order: [New], Size, Open, Start, Close. It knows nothing of programs,
// inputs or results: package launcher runs the jobs, and gets what concerns them through [Jobs].
//
// # Supply and demand
//
// [Supply] compares what the jobs of a session want with the pilots that its
// sites give.
//
// Sites ask the [Supply] how much is wanted, summed over all jobs. Each job keeps its
// [Demand] up to date. When no site can give more pilots and a job does not fit on those
// that are up, the supply ends the job and explains why.
package session
