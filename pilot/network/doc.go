// Package network gives the workers of a job a private network, without needing root. Each worker has the
// name worker-N and an address in 198.18.0.0/15, and can reach all other workers on any TCP or UDP port.
//
//	program ── driver ── Worker ══ stream of the overlay ══ Worker ── driver ── program
//	                       ├─ names of workers (DNS)
//	                       ├─ services of the pilot
//	                       └─ the host's network
//
// A driver is a mechanism that intercepts the traffic of unmodified programs: package seccomp if the host
// allows it, and package netns otherwise. A [Node] selects the driver by testing each, and this package
// routes the traffic. Each TCP connection has its own stream, and survives the loss of that stream (see
// package tunnel). All datagrams from one worker to another share one stream.
//
// A stream is accepted only if, according to the job's roster, the pilot at its other end runs the worker
// that the stream claims to come from.
package network
