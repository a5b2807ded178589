// Package boot defines the data that a launcher exchanges with an agent (a pilot or hub process) before
// the two are connected.
//
// The launcher gives the agent a [Record] when it starts it. An agent that cannot start returns an exit
// status and, on its standard error, a reason: see [WriteFailure] and [ParseFailure].
package boot
