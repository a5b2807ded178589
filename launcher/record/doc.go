// Package record writes the record of each run, and reads it back.
//
// A run has a directory of its own in the user's state directory ([State], [Dir]). It holds:
//
//   - the [Ledger] of every remote resource, written before the resource is created;
//   - the [Journal] of the run's [Event] values;
//   - the operations that the sites were asked for.
//
// A run's [Status], its [Report] and its [History] are computed from these. [Out] is the directory in
// which the user finds the results. To talk to a launcher that is running, use package control.
package record
