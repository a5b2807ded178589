// Package shell builds a login on any connection over which a host executes commands. The login runs
// commands, starts and monitors jobs, and transfers files. The connection is a [Line], which has only a
// few methods. An SSH library provides one implementation and the system's ssh program another.
//
// The account's login shell never interprets text from this package or from the user. The host is asked to
// execute one constant string, which means the same in every shell and runs /bin/sh on a script that
// follows on standard input (see [Exec]). The script prints a random nonce on both output streams to mark
// where the command's own output begins. Anything that startup files print is therefore dropped, and the
// command's output passes unchanged. No terminal is ever requested.
//
// A host needs only /bin/sh, dd, printf and cat; nothing has to be installed. The package makes no
// connections and never prompts the user. It retries only to get a free session slot on a connection.
package shell
