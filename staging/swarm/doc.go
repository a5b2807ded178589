// Package swarm moves large file sets between the pilots of a job, as package swarm decides.
//
//	home: Node.Offer ◄── status ─── Node.Join: a pilot ◄── pieces ──► its neighbours
//	                 ─── roster ──►
//	                 ─── pieces ──►
//
// Home is tracker and origin. It admits a pilot only while that holds a grant of the job, and a pilot serves
// only the neighbours that home has named. Home also keeps to the user's limits of bandwidth, and counts what
// crosses each link between two sites. For an input that lies at a site, the hub there takes the place of home.
//
// The one rule: a swarm is a short cut, never a precondition. [Member.Chunks] may end with any part of the set
// in the store, and package staging fetches the rest from the origin. That also reports a file that has changed, or a
// disk that is full. A pilot that has the set already, from its cache, joins as a source.
//
// Pieces are cut by the manifests, so these travel first: short ones from the origin, long ones from a member's seniors.
//
// The package opens no connection: it is given streams to peers that its caller has authenticated.
package swarm
