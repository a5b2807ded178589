// Package swarm lets the pilots of a job pass a large file set on to each other, so that its origin
// sends it only about once. Package picker makes the decisions, and this package moves the bytes.
//
//	origin: Node.Offer ◄── status ─── Node.Join: a pilot ◄── pieces ──► its neighbours
//	                   ─── roster ──►
//	                   ─── pieces ──►
//
// The origin is the node that has the files: the launcher, or the hub of a site for an input that is
// stored at that site. It is also the tracker, as in BitTorrent. It admits a pilot only while the
// pilot is assigned work of the job, and sends it a roster, which lists the only neighbours that the
// pilot may serve. The origin observes the user's bandwidth limits, and counts the traffic between
// each pair of sites.
//
// A swarm is only an optimisation. [Member.Chunks] may return with any part of the set in the
// store, and package staging then fetches the rest from the origin. That fetch also reports a
// changed file or a full disk. A pilot that has the set in its cache joins as a source.
//
// The manifests define the pieces, so they are fetched first: short ones from the origin, and long
// ones from the members that joined earlier.
//
// The package opens no connections. Its caller provides streams to authenticated peers.
package swarm
