// Package routing computes the routes of streams over hubs. It also decides how pilots replace a
// hub that is gone, and how two nodes try to connect without a hub.
//
// A [Graph] is one node's view of all nodes that relay. Each of these declares its links in a
// statement ([wire.LinkState]). Neighbours forward a statement, and repeat it until it is
// acknowledged:
//
//	A -> B  LinksHeld{statements that A has}     in both directions, when a link is new
//	A -> B  LinkStates{statements that B lacks}
//	B -> A  LinksHeld{statements that arrived}
//
// The first change is sent to a neighbour at once. Changes within the next 100 ms are sent
// together. If two neighbours send each other the same statement at the same time, neither
// acknowledges it.
//
// From the statements, each node computes its route to every other node: the one with the least
// round-trip time, over at most [wire.MaxHops] hubs. The opener of a stream puts the whole route
// into it (source routing), so hubs whose views differ for a moment cannot send it in circles.
//
// A link counts only if both ends declare it, and with the greater of their two round-trip times. A
// hub can therefore lie only about itself: it can hide a link, appear farther away, and drop or
// delay traffic. It cannot read or change that traffic, because streams are encrypted end to end.
//
// Statements are signed ([Config].Sign and Verify), so a hub cannot change those that it forwards
// either. They are accepted from hubs and launchers, and from pilots about themselves.
// No route crosses a pilot.
//
// Statements are not refreshed. A statement is valid until its origin replaces it, and
// acknowledgements ensure that the replacement arrives. The neighbours of a dead node withdraw
// their links to it. A node that has been unreachable for [UnreachableTTL] is removed. A restarted hub is a
// new node.
//
// [Choose] picks the hubs to which a node should have links. With [Failover], pilots agree on one
// of them to relay when their hub is gone. An [End] describes one of two nodes that try to connect
// directly.
//
// The package opens no connection and detects no failures (see package liveness). It is pure: it
// has no clock, lock or I/O.
package routing
