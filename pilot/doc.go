// Package pilot is the program that runs on every resource: as a pilot that offers
// slots, or as a hub that relays for others. [Main] is its entry; it picks one of its
// roles by its arguments.
//
// A daemon reads its boot record (package bootrecord) and the policy of the host's
// administrator (package policy), makes a session directory (package sessiondir), joins the
// session, and runs an agent (package agent) until it has no more work, is told to leave, or
// its lease ends. A pilot's workers are run by package executor.
//
// An agent that a queueing system starts finds everything else out by itself. It reads
// from the environment what the scheduler gave to its job (GAT_JOB, GAT_CORES and so on),
// looks for scratch space on its host, and removes the program and the boot file that came with
// the job. A second process, the reaper, removes what the agent leaves if it is killed.
//
// A hub does for the pilots of its site what needs a place that stays. It publishes the
// addresses that it listens on, gives the pilot's program to compute nodes, follows the grow
// orders of a launcher that is away (package grow), and keeps results of pilots that had to
// leave before the results were home (package keeper). It has the files that it needs to manage a sweep
// in the launcher's place (package stock).
//
// An agent that the policy denies ends with [policy.ExitDenied] and prints a
// [policy.Denial]. One that was started by a queueing system also tells the session.
//
// The package knows nothing of sites, middleware or the launcher's command line.
package pilot
