// Package tunnel carries one TCP connection of a worker between two pilots, over a stream that may break
// and be replaced.
//
//	worker ── socket ── Tunnel ══ stream, then another ══ Tunnel ── socket ── worker
//
// The two ends are symmetric. Each end turns the data that it reads from its socket into data frames,
// followed by an end frame or a reset frame. It retains each frame until the other end has written the
// frame to its own socket and acknowledged it. On a new stream it retransmits all retained frames, and the
// other end skips duplicates.
//
// An end reads its socket only while the retained frames fit in a window, whose size follows the recent
// throughput to the other worker. A slow reader therefore slows the writer down. The stream itself is
// always read, so neither direction blocks the other.
package tunnel
