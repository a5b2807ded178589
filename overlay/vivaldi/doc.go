// Package vivaldi estimates which nodes are near. A [Node] computes its position in a space in
// which distance is round-trip time (Dabek et al., Vivaldi, SIGCOMM 2004; four dimensions and a
// height). Coordinates cannot distinguish 0.1 ms from 10 ms when other paths take 100 ms, so the
// Node also measures its nearest neighbours (Wong et al., Meridian, SIGCOMM 2005).
//
// Each measurement is one probe:
//
//	asker                             asked
//	Next ── ping: coordinate, Hints ──>  ReceiveHints
//	Observe <── pong: the same ────────
//	ReceiveHints ── ack ──────────────>  Observe: both ends have measured
//
// While a node's position changes, it also sends its coordinate ([Node.TakeOutdated]) to the peers that
// remember it ([Node.ReceiveHints]). They can follow it without a new measurement ([Node.Refit]).
//
// Each measurement is used many times. A node remembers the round-trip time and the latest
// coordinate of its last [MaxSamples] peers, and recomputes its position from all of them at each
// observation. Stale coordinates therefore cause more error than a low number of measurements does.
//
// Peers are not trusted. Coordinates outside their limits are rejected, outliers get a low weight,
// claimed errors are raised to a floor, and one observation moves a node only a limited distance. A
// node measures round-trip times itself, so a liar can appear farther away but not nearer.
//
// Peers of the node's own site count as near. They are neither measured nor candidates; see
// [SiteDistance].
//
// The package is pure: the caller brings time, randomness and messages. A Node
// is not safe for concurrent use.
package vivaldi
