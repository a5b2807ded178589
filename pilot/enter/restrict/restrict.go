// Package restrict limits the files and system calls that a thread and its descendants can use, with Landlock
// (landlock(7)) and seccomp (seccomp(2)). Neither needs privileges or namespaces, and neither can be undone.
//
// The package makes the few system calls itself. The libraries for these mechanisms restrict all threads of a
// process, but the helper of package enter needs only the thread that starts the program.
package restrict

// Files lists the files and directories that a program can use. A directory includes everything below it.
type Files struct {
	Read  []string // can be read and executed
	Write []string // can also be created, changed and removed
	// Unlisted are directories whose files can be created, changed and removed, but not listed.
	Unlisted []string
	// Hidden are exceptions to Read and Write, unless those lists also name a path at or below the exception.
	Hidden []string
}

// Sockets says which sockets a program can create. The zero value allows only connected pairs of Unix sockets.
type Sockets struct {
	Unix     bool // Unix sockets, which can connect to any socket file that the program can name
	Internet bool // IPv4, IPv6 and netlink sockets
	// Ports are the only TCP ports to which the program can connect. The list applies if Internet is not set.
	// It needs [PortsABI].
	Ports []uint16
}

// Versions of Landlock's ABI.
const (
	referABI    = 2 // can allow renames and links between directories
	truncateABI = 3
	// PortsABI is the first version that can restrict TCP ports.
	PortsABI = 4
	// ScopeABI is the first version that can restrict signals and abstract Unix sockets.
	ScopeABI = 6
)
