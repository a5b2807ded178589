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
// A TCP connection to a worker that listens on demand always passes through the router; see [sock.Router].
//
// Other workers can reach only the ports that this worker has bound. The host's own services also listen
// on all of 127.0.0.0/8, and must stay behind the site's firewall.
//
// The package needs Linux 5.9 and permission to trace descendants. The job's network is not a security
// boundary: 32-bit programs bypass the filter, and other users of the host can reach a worker's ports like
// any loopback port.
//
// The same mechanism gives Unix sockets to a sandbox without namespaces. That is a security boundary; see
// [Scope].
package seccomp

import "github.com/zorilla-grid/zorilla/pilot/enter/restrict"

// A Scope lists the socket files and ports to which a sandbox without namespaces may connect. Before version 9 of its
// ABI, Landlock allows connections to any socket file, such as that of the user's SSH agent.
//
// The pilot makes every connect for such a sandbox, with its own copies of the socket and the address. It never lets
// the kernel continue a call that it has checked, because another thread could replace either in the meantime. The
// credentials that the listener sees (SO_PEERCRED) therefore have the pilot's process ID.
type Scope struct {
	// Files decides about socket files: the sandbox may connect to those that it can write. It may not connect to
	// abstract addresses, which have no owner.
	Files restrict.Files
	// Ports, unless it is empty, lists the only ports to which Internet sockets may connect. They then cannot listen.
	Ports []uint16
}
