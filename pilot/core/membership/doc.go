// Package membership tells the workers of a job who is there. It follows JEL (Join, Elect, Leave; Drost
// et al., 2011), the registry of the original Zorilla.
//
//	worker ── HTTP ── pilot: Replica ── MembershipRequests ──> primary: Sequencer
//	     (pilot/jel/server)          <── MembershipEvents ───
//
// The job's primary numbers all events, and every pilot gets all of them in
// that order. So members agree on who is there and who has won an election. While the primary
// cannot be reached, requests wait and no event happens.
//
// A member is one attempt of a worker, and joins once. It has died when its pilot or the job says
// so, and that is final. The pool itself only suspects: the members on a silent pilot are
// maybe-dead until the pilot is heard again, and they keep the elections that they have won.
//
// Messages may be lost, doubled and reordered. A pool that nobody joins sends none. The primary
// sends each event to each pilot itself, so the pool is for control, not for a program's data.
//
// The package is pure.
package membership
