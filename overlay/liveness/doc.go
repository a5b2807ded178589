// Package liveness is the failure detector. It finds dead nodes, and reports nodes that died
// together as one change. Each node has one [Detector].
//
//	pilot  -> its hub   Beat                     every Period; any message counts as a beat
//	hub    -> pilot     Beat{Ask, Suspected}     probe of a suspect, which must answer
//	hub    -> K pilots  Inquiry{subjects}        request to probe the subjects
//	pilot  -> hub       Finding{alive, silent}
//	hub   <-> all hubs  Notices{suspects, clears, accuses, dead}   flooded, acknowledged
//
// A pilot's hub alone decides whether the pilot is dead, and all other nodes accept that decision.
// Decisions therefore never conflict, no quorum is needed, and a session works the same with one
// hub or a hundred. A hub is watched by K other hubs, its successors on K hashed rings (Rapid;
// Suresh et al., USENIX ATC 2018, section 4.1). It is dead when more than half of all hubs accuse
// it.
//
// Rapid then runs a consensus (section 4.3), because its views are numbered and must have the same
// order everywhere. That is unnecessary here: a death is never undone, and the order of deaths does
// not matter. Any node that sees a majority of accusations announces the death to all. The majority
// ensures that at most one side of a network partition declares the other side's hubs dead. With
// two hubs neither has a majority, and [Config].Lease decides. A node that was declared dead by
// mistake stays dead, and must join again with a new identity ([Effects].DeclaredDead).
//
// The pilots of a dead hub are not dead. They look for another hub, and a hub that has a link to
// such a pilot adopts it. Pilots that no hub has adopted within a lease are declared dead in one
// batch. They have exited by then.
//
// A node becomes a suspect when its connection ends, or after six Periods of silence. Every probe
// tells the suspect that it is suspected (Lifeguard; Dadgar et al., DSN 2018, section IV-C), and
// other nodes are asked whether they hear it. Any message from the suspect clears it. If that
// message is forwarded, it must carry a higher incarnation number (SWIM; Das et al., DSN 2002,
// section 4.2). Nodes that have also lost their connection confirm the suspicion, which shortens
// its timeout by the logarithm of their number (Lifeguard, IV-B).
//
// A node can starve, because its workers use the whole processor or its host sleeps. A starving
// subject is allowed [Config].Pause. A starving observer notices that its timers fire late, and
// does not count that time as the silence of others. Late timers, suspicions against the node
// itself and missing answers also raise its local health score, from 0 (healthy) to
// [wire.MaxHealth]. A higher score lengthens its timeouts (Lifeguard, IV-A), and an unhealthy node
// confirms no suspicions.
//
// A closed connection is stronger evidence than silence. Whatever the observer's health, the node
// is dead unless it returns within 8 seconds, or within its own longest silence if that is more.
//
// Nodes often die in groups, such as a rack or a cluster. Before a hub declares a death, it waits
// briefly for other suspects whose timeout is near. Before a node reports a death, it waits briefly
// for suspects that other hubs have announced. This is Rapid's almost-everywhere agreement (section
// 4.2), with watermarks in time and not in numbers of observers.
//
// A hostile pilot can keep a dead one alive for a minute by claiming to hear it. A hostile hub can
// declare its own pilots dead. Unless notices are signed (see [Signer]), it can also forge the
// notices of other hubs.
//
// A Detector does not discover nodes; the caller adds them with [Detector.Join]. The package is
// pure: it has no clock, lock or I/O, and its randomness comes from a seed.
package liveness
