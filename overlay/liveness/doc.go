// Package liveness is the failure detector of nodes, and defines the timeouts of heartbeats.
//
// A short timeout may reconnect, reroute or inform the user. Only evidence or a long timeout makes a node dead,
// because a host that is slow or paused still has its work. Other code subscribes to these levels:
//
//	connection  package transport closes a connection after [ConnectionTimeout]
//	node        a [Detector] suspects a neighbour after [SuspectTimeout], and reports a pilot after [SilentTimeout]
//	timeout     a pilot is dead after the timeout of its site, normally [DefaultTimeout]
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
// The end of a working connection is evidence, and leads to a [Challenge]: the node is dead unless it is heard
// again within a short time. Schedulers and logins give further evidence, which the launcher and the hub apply.
//
// A node can starve, because its host is overloaded or asleep. It notices that its timer fires late, and does
// not count that time as the silence of others (Lifeguard; Dadgar et al., DSN 2018, section IV-A).
//
// The package is pure: it has no clock, lock or I/O.
package liveness
