// Package session provides the machines that jobs run on. A [Session] consists of a certificate authority,
// the launcher's node of the overlay, and a set of sites with their pilots.
//
// [Open] returns a working session without sites. [Session.AddSite] adds sites at any time, and
// [Session.Close] cleans up at all of them. The session knows nothing about programs, inputs or results.
// It passes everything that concerns a job to the caller's [Jobs], which package runner implements. The
// caller also owns the record that the session writes to, so a job can share that record.
//
// # Supply and demand
//
// The [Supply] compares the needs of the jobs with the pilots that the sites provide. Each job keeps its
// [Demand] up to date, and the sites request pilots for the sum. When no site can provide more pilots and
// a job does not fit on the running ones, the supply ends the job and explains why.
// A sweep may enlarge a session whose size the user has not chosen; see [Supply.Loads].
//
// # Guests
//
// [Guests] are other people's machines that join by invitation. The session does not start or clean up their
// pilots, but it counts their slots, and a job that may run there waits while one can still come.
//
// # Input files
//
// [SwarmFrom] decides when pilots pass input files to each other. [Exports] are inputs that a hub serves
// from its site, and [Hubs] downloads through a hub. A [Watch] reports the progress.
package session
