// Package grow carries out a launcher's grow order while the launcher is offline. The hub then submits
// batch jobs to its site's scheduler, polls their status, and cancels those that are no longer needed.
// While the hub manages a sweep, its mandate limits how many jobs it may submit.
//
// A [Growth] is pure: it takes the current state ([View]) and returns the next command to run. Package hub
// runs the commands.
package grow
