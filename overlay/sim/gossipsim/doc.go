// Package gossipsim runs the gossip of whole sessions on a simulation kernel:
// a [World] is some thousand [gossip.Sampler] with the sites, hubs, losses,
// deaths and attackers around them, and what can be measured of their views.
//
// Hubs know each other, every other node has links to two hubs, and a share of the
// nodes can be reached through those hubs only. A message is lost with the
// same probability on any way.
//
// The same [Config] always gives the same [Result]. Signatures are simulated by keyed hashes of the
// same size.
package gossipsim
