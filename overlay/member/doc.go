// Package member tracks one node's view of the overlay: its links, the other nodes that it knows,
// and the routes to them. It runs no jobs.
//
// A [Node] consists of these parts. Each uses the ones above it:
//
//	links        the open links, and the messages to send on them
//	routing      the hubs that relay to this node, routes over hubs, datagrams (package routing)
//	cards        other nodes' descriptions of themselves (package gossip)
//	coordinates  the positions of nodes in the network (package vivaldi)
//	watch        the nodes that have become silent (package liveness)
//	notices      the announcements of dead nodes
//	peers        the members of the session, and those that have left
//	Heartbeats   pings, and the time since a launcher was heard
//	Orders       a launcher's tokens for sites, and its requests to leave
//
// A launcher knows every pilot. A hub knows the pilots that it serves. A pilot knows the nodes that
// it has links to. Any other node is reached by its address: its identity and the hubs that relay
// to it.
//
// The caller passes events to the Node, calls [Node.Settle], and then carries out the effects that
// [Node.Ready] and [Node.Events] return:
//
//	n.Receive(now, n.Link(from), msg)
//	n.Settle(now)
//	for _, s := range n.Ready().Sends { transport.Send(s.To, s.Msg) }
//	timer.Reset(n.Next(now) - now)
//
// Effects may fail. The caller drops a message that it cannot send, and the Node repeats every
// important message until the peer answers.
//
// The package is pure: a Node has no goroutine, lock, socket, clock or global randomness.
package member
