// Package restrict limits the files and system calls that a thread and its descendants can use, with Landlock
// (landlock(7)) and seccomp (seccomp(2)). Neither needs privileges or namespaces, and neither can be undone.
//
// The package makes the few system calls itself. The libraries for these mechanisms restrict all threads of a
// process, but the helper of package enter needs only the thread that starts the program.
package restrict

import "strings"

// Files lists the files and directories that a program can use. A directory includes everything below it.
type Files struct {
	Read  []string // can be read and executed
	Write []string // can also be created, changed and removed
	// Unlisted are directories whose regular files can be created, changed and removed, but not listed. They cannot
	// get subdirectories, because a program could not list those to remove them.
	Unlisted []string
	// Hidden are exceptions to Read and Write, unless those lists also name a path at or below the exception.
	Hidden []string
}

// CanWrite reports whether f.Write includes a clean, absolute path that has no symbolic links.
func (f Files) CanWrite(path string) bool {
	// nearest returns the length of the longest entry of list that is path or one of its parents.
	nearest := func(list []string) (length int) {
		for _, entry := range list {
			if strings.HasPrefix(path+"/", strings.TrimSuffix(entry, "/")+"/") {
				length = max(length, len(entry))
			}
		}
		return length
	}
	write := nearest(f.Write)
	return write > 0 && write >= nearest(f.Hidden)
}

// Sockets says which sockets a program can create. The zero value allows only connected pairs of Unix sockets.
type Sockets struct {
	Unix bool // Unix sockets, which can connect to any socket file that the program can name
	// OwnUnix allows Unix stream sockets, which can connect only to the socket files in [Files.Write]. See
	// [Sockets.NeedSupervisor].
	OwnUnix  bool
	Internet bool // IPv4, IPv6 and netlink sockets
	// Ports are the only TCP ports to which the program can connect. The list applies if Internet is not set.
	// It needs [PortsABI].
	Ports []uint16
}

// NeedSupervisor reports whether Landlock and a filter cannot enforce s.OwnUnix on this host. [Seccomp] then leaves
// connect and listen unrestricted for Unix sockets, so the caller must first pass both to a process that checks them.
func (s Sockets) NeedSupervisor() bool {
	return s.OwnUnix && (ABI() < unixABI || len(s.Ports) > 0) // a filter cannot tell which kind of socket listens
}

// Versions of Landlock's ABI.
const (
	referABI    = 2 // can allow renames and links between directories
	truncateABI = 3
	// PortsABI is the first version that can restrict TCP ports.
	PortsABI = 4
	// ScopeABI is the first version that can restrict signals and abstract Unix sockets.
	ScopeABI = 6
	unixABI  = 9 // can restrict connections to socket files
)
