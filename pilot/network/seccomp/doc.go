// Package seccomp is the preferred mechanism for connecting workers to a job's network. A filter passes
// the system calls that involve addresses to the pilot (see seccomp_unotify(2)). The pilot makes these
// calls on the program's own socket, with translated addresses. The socket keeps its options, flags and
// epoll registrations, and the data of TCP connections does not pass through the filter.
//
// Each job reserves a range of 127.0.0.0/8, where any user may bind any address. Addresses are translated
// as follows:
//
//	the program uses                  the kernel gets
//	its own address, or 0.0.0.0       the worker's address in that range
//	a worker of the same pilot        that worker's address in the range; the kernel connects them
//	any other worker, by TCP          a [sock.Hold], until the router has the remote side's answer
//	a worker or port 53, by UDP       a proxy: a socket of the pilot that represents that address
//	anything else                     the same address
//
// Other workers can reach only the ports that this worker has bound. The host's own services also listen
// on all of 127.0.0.0/8, and must stay behind the site's firewall.
//
// The package needs Linux 5.9 and permission to trace descendants. It is not a security boundary: 32-bit
// programs bypass the filter, and other users of the host can reach a worker's ports like any loopback
// port.
package seccomp
