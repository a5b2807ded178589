// Package openssh reaches hosts through the system's ssh program, and so supports everything that the
// user's ssh does: its configuration, Kerberos, hardware keys, certificates, ProxyJump and ProxyCommand,
// and second factors.
//
//	openssh://[user@]alias[:port]
//
// The alias is what the user types after ssh. The URL has no options; they belong in ~/.ssh/config.
//
// A login is one connection, shared through OpenSSH's ControlMaster. If the user already has a master open
// for the host, the login uses it without any prompt and leaves it open. Such a login is never
// re-established silently, because opening it may have needed a password or a code. Otherwise the backend
// starts its own master, with a socket in a directory of mode 0700. That master ends when this process
// ends, for whatever reason. Commands, file transfers and forwarding start no further programs. They use
// the master's protocol (OpenSSH's PROTOCOL.mux), with package shell on top of it, as for ssh://.
//
// ssh never reads from or writes to the terminal. Its messages are captured and turned into an error with
// a class and a hint. Its prompts (SSH_ASKPASS) are passed to [gat.Target.Ask] with the site's name, one
// at a time. If the user cannot be prompted, ssh runs with BatchMode.
//
// The package itself reads no configuration and no keys. A master that the user opened detects a dead
// network only as fast as its ServerAliveInterval allows. The backend refuses to log in on Windows, whose
// ssh cannot share a connection.
package openssh
