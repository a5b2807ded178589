// Package sock contains the code that packages seccomp and netns share: the [Router] interface that
// receives their traffic, and helpers for plain sockets and netlink messages.
//
// Both packages keep a program's connect in progress until the remote side has answered, so that a closed
// port is refused and never appears open. To do so they leave the program's SYN unanswered. When the
// remote side accepts, the pilot connects to the waiting socket from the address that the socket is
// connecting to. This is TCP's simultaneous open.
package sock
