// Package grow carries out a launcher's grow order: its instructions for submitting pilots while it is
// offline. The hub then submits batch jobs to its site's scheduler, polls their status, and cancels those
// that are no longer needed. It never gives up: after a failure it only waits. It does not replace a
// job that a person has cancelled.
//
// A [Growth] is pure: it takes the current state ([View]) and returns the next command to run. Package hub
// runs the commands. A [Meter] records how long the pilots ran in the meantime.
package grow
