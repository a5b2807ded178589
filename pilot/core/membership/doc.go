// Package membership tracks which workers of a job are present. It follows JEL (Join, Elect, Leave; Drost
// et al., 2011), the registry of the original Zorilla.
//
//	worker ── HTTP ── pilot: Replica ── MembershipRequests ──> primary: Sequencer
//	     (pilot/jel/server)          <── MembershipEvents ───
//
// The job's primary numbers all events, and every pilot receives all of them in that order. Members
// therefore agree on the membership of the pool and on the winner of each election. While the primary is
// unreachable, requests wait and no event happens.
//
// A member is one attempt of a worker, and joins once. Only its pilot or the job can declare it dead, and
// that is final. The pool itself only suspects: the members on a silent pilot are maybe-dead until the
// pilot responds again, and they keep the elections that they have won.
//
// Messages may be lost, duplicated and reordered. A pool that nobody joins sends no messages. The primary
// sends each event directly to each pilot, so the pool is meant for control, not for a program's data.
//
// The package is pure.
package membership
