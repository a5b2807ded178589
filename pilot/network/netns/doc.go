// Package netns is the second way into a job's network, for hosts without seccomp notification:
// each worker gets a user, a network and a UTS namespace, and keeps its user id.
//
//	inner namespace            outer namespace
//	the worker's sockets ─veth─ the pilot's sockets, bound to any address ── router
//
// In the outer namespace every address is local, but the worker's has no route. So the kernel
// there cannot answer the worker, not even with a reset; only the pilot's sockets can, which are bound to
// the device. The pilot sees each SYN and each datagram on a packet socket. It answers a SYN as
// package sock tells, or with a reset of its own making.
//
// So the kernel does all TCP. A stack in the pilot, such as gVisor's, would cost 2.5 MB and copy
// each packet.
//
// A Go program has threads and so cannot enter a user namespace. A helper process ([Helper]) holds the
// namespaces and makes sockets in them, and package enter has workers join them.
package netns
