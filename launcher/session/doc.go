// Package session holds what outlives a job: the CA, this machine's node, the sites with
// their pilots, and the record of everything made for them.
//
// A [Session] is used in this order: [New], Size, Open, Start, Close. It knows nothing of programs,
// inputs or results: package launcher runs the jobs, and gets what concerns them through [Jobs].
package session
