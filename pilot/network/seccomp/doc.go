// Package seccomp is the first way into a job's network. A filter hands the system calls that
// name addresses to the pilot (seccomp_unotify(2)), which makes them on the program's own socket
// with other addresses. Options, flags and epoll registrations stay, and no byte of a TCP
// connection passes the filter.
//
// Each job takes a range of 127.0.0.0/8, where every user may bind every address:
//
//	the program says                  the kernel gets
//	its own address, or 0.0.0.0       its address in that range
//	a worker of the same pilot        that worker's address there: the kernel connects them
//	any other worker, by TCP          a [sock.Hold], until the router has the far side's answer
//	a worker or port 53, by UDP       a proxy: a socket of the pilot that stands for that address
//	anything else                     the same
//
// The one rule to know: other workers reach only ports that this worker has bound. The host's
// own services listen on all of 127.0.0.0/8 too, and must stay behind the site's firewall.
//
// It needs Linux 5.9 and the right to trace descendants. It is no sandbox: 32-bit programs pass
// the filter, and other users of the host reach a worker's ports as any port on loopback.
package seccomp
