// Package boot defines what a launcher and an agent exchange while they have no link.
//
// The launcher gives the agent a [Record] when it starts it. An agent that cannot start returns
// an exit status and, on its standard error, a reason: see [WriteFailure] and [ParseFailure].
package boot
