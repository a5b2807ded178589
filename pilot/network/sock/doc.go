// Package sock has what both ways into a job's network share: the [Router] that takes their
// traffic, and calls on plain sockets and netlink messages.
//
// Both ways keep a program's connect in progress until the far side has answered, so that a
// closed port is refused and never looks open. They let the program's SYN go unanswered. When the far
// side accepts, the pilot connects to the waiting socket from the address that it waits for: TCP's
// simultaneous open.
package sock
