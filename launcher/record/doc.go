// Package record writes the record of each run, and reads it back.
//
// Each run has a directory in the user's state directory ([State], [Dir]). It holds:
//
//   - the [Ledger] of every remote resource, written before the resource is created;
//   - the [Journal] of the run's [Event] values;
//   - the operations that were performed at the sites;
//   - the [Keys] with which another launcher can take over a job.
//
// The lasting record is in the run's output directory ([RecordsDir]): its request, a copy of its events, its
// [Provenance] and its report. [State.WithOutputs] reads runs from there, at any age and for any user. Only a request that
// the key in the state directory authenticates is the user's own.
//
// A run's [Status], its [Report] and its [History] are computed from these. [Out] is the directory in
// which the user finds the results. To talk to a running launcher, use package control.
//
// The JSON forms of events and of the report are part of the command line's contract. Their states
// ([SiteState], [PilotState], [WorkerState]) and codes are for programs. Their texts are for people,
// and may be reworded at any time.
package record
