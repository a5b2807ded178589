// Package liveness is the failure detector of nodes, and defines the timeouts of heartbeats.
//
// Silence is detected at three levels. Other code subscribes to these and has no timer of its own:
//
//	connection  package transport closes a connection after [ConnectionTimeout]
//	node        a [Detector] suspects a neighbour after [SuspectTimeout]; a pilot is dead after [DeadTimeout]
//	lease       a launcher gives up an unreachable hub with its pilots, and nodes without contact exit
//
// The first two derive from the period of heartbeats, which grows with the size of a site ([PeriodFor]):
//
//	hub   -> neighbour  Ping{Period}   once in each period, and more often to a suspect
//	hub   <- neighbour  Pong           any other message counts too
//	hub   -> all nodes  Notice{Dead}   signed and flooded; see package member
//
// Only the node that serves a pilot declares it dead for silence. That is its hub, or the pilot that relays
// in place of the hub. Decisions therefore need no vote. A silent hub is only suspected, because silence from
// another site may be a network partition.
//
// A closed connection is stronger evidence than silence, and leads to a [Challenge]: the node is dead unless
// it is heard again within a short time.
//
// A node can starve, because its host is overloaded or asleep. It notices that its timer fires late, and does
// not count that time as the silence of others (Lifeguard; Dadgar et al., DSN 2018, section IV-A).
//
// The package is pure: it has no clock, lock or I/O.
package liveness
