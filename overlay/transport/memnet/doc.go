// Package memnet is an in-memory network for testing how nodes reach each other. It has hosts on the
// internet and in private networks, every kind of NAT that RFC 4787 (and RFC 5382, for TCP) distinguishes,
// stateful firewalls, and hosts that block all inbound or all outbound connections.
//
// [New] creates a world and returns its internet. [Network.Behind] puts a private network behind a
// [Router], which translates addresses or only filters. [Network.Host] attaches a host, whose Dial and
// Listen behave like the kernel's:
//
//   - A local port can be shared by a listener and any number of connections to different endpoints.
//   - An unanswered SYN is sent again after 1, 3 and 7 seconds.
//   - A port without a listener refuses connections.
//   - Two ends that dial each other at the same time get one connection (simultaneous open, RFC 9293
//     section 3.5).
//
// The opening handshake crosses every router packet by packet. An open connection is a pair of queues with
// the path's delay. Mappings in routers never expire.
//
// All timing uses package time, so a world inside [testing/synctest] runs on the bubble's clock and takes
// no real time.
//
// Only TCP over IPv4 is simulated, because the overlay does not use UDP. There is no loss, no bandwidth
// limit and no fragmentation.
package memnet
