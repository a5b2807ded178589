// Package runner is the laptop side of Zorilla: it turns sites and an
// application into one session, and a session into results.
//
// [Run] opens the record of a new run, logs in to each site, brings a pilot binary
// there, starts hubs and pilots, becomes the primary of the job, and collects what
// the workers make. It tells everything that happens as events to the caller's
// function; the package prints nothing. [PlanRun] tells what a run would do without
// doing it; package cleanup finishes what a run could not.
//
// A session has the network, its CA, the sites and the record of all that is made, from
// the first login to the clean-up. A job has a program, inputs, an output directory and
// workers. [Run] is a session with one job; [Up] starts one that stays for many, and package
// daemon keeps that in the background. Sites know of jobs only how much they want,
// all together.
//
// Package session holds what outlives a job, and package home brings one job's results here.
// Package sites reads the sites file. Package provision gets pilots to the sites and cleans
// up there, and package plan describes that beforehand. Package supply compares those pilots
// with what the jobs want. Package runs keeps the records, and package receipt sums them up.
//
// The one rule: nothing is made anywhere before the ledger says so, so that
// package cleanup can always finish what a run could not.
package runner
