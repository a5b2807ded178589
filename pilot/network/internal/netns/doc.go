// Package netns connects workers to a job's network on hosts without seccomp notification. Each worker
// gets a user, a network and a UTS namespace, and keeps its user ID.
//
//	inner namespace            outer namespace
//	the worker's sockets ─veth─ the pilot's sockets, bound to any address ── router
//
// In the outer namespace every address is local, but the worker's address has no route. The kernel there
// therefore cannot answer the worker, not even with a reset. Only the pilot's sockets can, because they
// are bound to the device. The pilot reads each SYN and each datagram from a packet socket. It accepts a
// SYN as package sock describes, or refuses it with a reset that it builds itself.
//
// The kernel thus handles all of TCP. A network stack in the pilot, such as gVisor's, would add 2.5 MB and
// copy each packet.
//
// A Go program has several threads and so cannot enter a user namespace. A helper process ([Helper]) holds
// the namespaces and creates sockets in them, and package enter makes workers join them.
package netns
