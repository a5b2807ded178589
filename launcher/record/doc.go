// Package record keeps the record of each run, and reads it back.
//
// A run has a directory of its own in the user's state directory ([State],
// [Dir]). It holds the [Ledger] of everything made anywhere, written before it
// is made; the [Journal] of the run's [Event] values; the operations that the sites
// were asked for; and a socket on which a running launcher answers ([Control]).
// From these come a run's [Status], its [Report] and its [History]. [Out] is the
// directory in which the user finds the results.
package record
