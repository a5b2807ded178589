// Package tunnel carries one TCP connection of a worker between two pilots, over a stream that may
// break and be replaced.
//
//	worker ── socket ── Tunnel ══ stream, then another ══ Tunnel ── socket ── worker
//
// Both ends are the same. What an end reads from its socket becomes frames: data, and last an end
// or a reset. It keeps each frame until the other end has written it to its own socket and said
// so. On a new stream it sends again all that it keeps, and the other end skips what it has had.
//
// The one rule to know: an end reads its socket only while what it keeps fits a window, which
// follows what the other worker has lately taken. So a slow reader slows the writer down, and
// the stream is always read: neither direction holds up the other.
package tunnel
