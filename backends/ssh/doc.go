// Package ssh reaches hosts that run an SSH server. It makes one connection and one authentication per
// login and runs everything over it: commands, jobs, files and further logins to hosts that only the
// server can reach.
//
// A URL names the host and little else:
//
//	ssh://[user@]host[:port][?jump=[user@]host[:port],...][&identity=/path/to/key]
//
// Everything else works as in `ssh host`. User, port, real host name, keys, certificates, agent, jump
// hosts, proxy command and known hosts come from the user's ssh_config(5), which package sshconfig
// resolves for the host and for each jump host. The URL takes precedence: jump replaces ProxyJump and
// ProxyCommand, and identity is the only key for the host and the first key for jump hosts. Options that send
// other data, such as SendEnv, are ignored.
//
// A setting that restricts trust is never ignored. The package obeys the lists of algorithms, RequiredRSASize,
// RevokedHostKeys, KnownHostsCommand, CheckHostIP, BatchMode, and the keywords that select authentication methods. For the
// others, such as BindInterface, [checkSupported] fails the login. Settings that only extend trust have no effect:
// VerifyHostKeyDNS, UpdateHostKeys and NoHostAuthenticationForLocalhost.
//
// Keys are offered in the same order as by ssh(1). If a server disconnects after some of them, the error
// explains how to name the right one. The user is prompted for an encrypted key's passphrase when a server
// accepts the key, and only once for all logins that share a [Shared].
//
// Host keys are checked against the user's and the machine's known_hosts, including hashed lines,
// @cert-authority and @revoked. A changed or revoked key is always rejected, with a hint. An unknown key
// is handled according to StrictHostKeyChecking. By default the user is asked, and if that is impossible
// the key is rejected with a hint. The value "no" is treated as accept-new, and the login reports that
// ([gat.Described]).
//
// A server may require a password or keyboard-interactive authentication (RFC 4256: codes, tokens, a
// telephone) besides or instead of a key. The user then types the answers, with the server's prompts
// marked as coming from the server, and that one login is used for everything afterwards. Such a login
// calls gat's Target.Prompted, so that the user is not unexpectedly prompted again. The package never sets
// a new password.
//
// This package only makes the connection. Package shell implements all operations over it, so they work
// the same way with the system's ssh. The remote login shell never interprets text from this package or
// from the user, and no terminal is ever requested. The only text that a local shell interprets is a
// ProxyCommand, which is written for a shell.
//
// A host needs only /bin/sh, dd, printf and cat; nothing has to be installed. The package stores no
// password, and retries only to get a free session slot on a connection. If a server allows fewer
// concurrent sessions than are needed (MaxSessions 1), the package makes further connections, unless the
// user had to be prompted for more than a key's passphrase.
package ssh
