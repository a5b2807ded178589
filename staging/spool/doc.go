// Package spool sends the stdout and stderr of workers to the launcher while they are written.
//
//	worker ── pipe ──► Spool ══stream══► Sink ──► worker-RANK/stdout, Lines ──► terminal
//
// A [Spool] reads a worker's pipe, and a [Sink] writes the same bytes to a file on the launcher.
// After a stream breaks, the sink reports how many bytes it has and the spool resumes there. While
// the launcher is unreachable, the spool buffers its input in memory and then in a file. When the
// file reaches its limit, the worker's writes block. [Lines] prepares output for display.
//
// A launcher that takes a job over continues the files of its predecessor. Each stream begins with
// the number of bytes that were acknowledged, so the new sink notices a file that has lost some.
//
// The spools of a large job send batches and close their streams in between, so that the launcher
// has few open streams however many workers there are.
package spool
