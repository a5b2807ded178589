// Package gossipsim simulates the gossip of whole sessions. A [World] has up to thousands of
// [gossip.Sampler] instances, with sites, hubs, message loss, deaths and attackers, and methods that
// measure their views.
//
// All hubs have links to each other, and every other node has links to two hubs. A fraction of the nodes
// can be reached only through those hubs. Messages are lost with the same probability on every route.
//
// The same [Config] always gives the same [Result]. Signatures are simulated by keyed hashes of the same
// size.
package gossipsim
