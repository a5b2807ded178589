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
// # A change of the primary
//
// Every pilot stores the log, with a hash that covers it. A primary that has taken over, or has lacked a
// majority, starts a new term and orders nothing until it has recovered the log:
//
//  1. The pilots report the length and hash of their logs.
//  2. The primary downloads the longest log, unless its own contains it, and validates it by replay. If
//     the logs have forked, it takes the branch that contains the logs of the most pilots.
//  3. Members whose attempts no longer run get their left or died event.
//  4. The pilots repeat their candidacies, which are not in the log, and the requests whose answers they
//     have not delivered. The log names the request of each event that must not happen twice.
//
// An event is delivered without waiting for a majority, so a pilot that is unreachable during the recovery
// may have events that the recovered log lacks. Such a pilot is fenced: it drops the job, and its workers
// count as lost. Events are not signed. A pilot of the user's own sites can therefore append events to the
// log during a recovery, if they are valid in the replay. The logs of guests are not used.
//
// Messages may be lost, duplicated and reordered. A pool that nobody joins sends no messages. The primary
// sends each event directly to each pilot, so the pool is meant for control, not for a program's data.
//
// The package is pure.
package membership
