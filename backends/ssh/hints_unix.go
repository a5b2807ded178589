//go:build unix

package ssh

// systemClient is what hints suggest for a host that needs the system's ssh program.
const systemClient = "openssh://"
