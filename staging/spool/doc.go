// Package spool brings home what workers print, while they print it.
//
//	worker ── pipe ──► Spool ══stream══► Sink ──► worker-RANK/stdout, Lines ──► terminal
//
// A [Spool] reads a worker's pipe and a [Sink] writes it to a file at home, byte for
// byte, over any number of broken streams: the sink says how much it has, and the spool goes
// on from there. While home cannot be reached the spool keeps what it reads, first in memory,
// then in a file up to a limit; after that the worker waits. [Lines] prepares outputs
// for a display.
//
// The spools of a large job send batches and close their streams in between, so that home has few
// streams open however many workers there are.
package spool
