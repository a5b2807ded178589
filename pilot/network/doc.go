// Package network gives the workers of a job a network of their own, without root. Each worker is
// worker-N with an address of 198.18.0.0/15, and reaches all others on any port, by TCP and UDP.
//
//	program ── way ── Worker ══ stream of the overlay ══ Worker ── way ── program
//	                    ├─ names of workers (DNS)
//	                    ├─ services of the pilot
//	                    └─ the host's network
//
// A way gets the traffic out of unchanged programs: package seccomp where the host allows that, else
// package netns. Node.try finds out which. This package routes it. Each TCP connection has a
// stream of its own, and outlives it (package tunnel); the datagrams from one worker to another share one.
//
// The one rule to know: a stream counts only if the job's roster says that the pilot at its other
// end runs the worker that it speaks for.
package network
