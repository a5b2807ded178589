package wire

// A Sandbox describes how well a host confines a worker. The zero value means no sandbox.
type Sandbox struct {
	Level SandboxLevel `cbor:"1,keyasint,omitempty"`
	Gaps  SandboxGaps  `cbor:"2,keyasint,omitempty"`
}

// A SandboxLevel names the mechanisms of a sandbox. Every level protects the contents of the user's files, and
// filters system calls with seccomp.
type SandboxLevel string

// The levels, from the strongest to the weakest.
const (
	SandboxFull       SandboxLevel = "full"       // namespaces and Landlock
	SandboxNamespaces SandboxLevel = "namespaces" // for kernels without Landlock
	SandboxLandlock   SandboxLevel = "landlock"   // for hosts that forbid user namespaces
)

// HasNamespaces reports whether a worker at this level has its own root directory, processes and network.
func (l SandboxLevel) HasNamespaces() bool { return l == SandboxFull || l == SandboxNamespaces }

// SandboxGaps is a set of actions that a sandbox should prevent, but cannot prevent on some host.
type SandboxGaps uint16

// The gaps of a sandbox.
const (
	GapMetadata     SandboxGaps = 1 << iota // read and change the modes and times of the user's files
	GapProcesses                            // list other processes, and lower the priority of the user's
	GapSignals                              // send signals to the user's other processes
	GapSharedMemory                         // open the user's files in /dev/shm
	GapNetwork                              // reach any host that the worker's host can reach
	GapSharedPorts                          // connect to the port numbers of --share on other hosts
	GapSockets                              // connect to Unix sockets of the host

	allGaps = 1<<iota - 1
)

func (s Sandbox) validate() error {
	unknownLevel := s != (Sandbox{}) && !s.Level.HasNamespaces() && s.Level != SandboxLandlock
	if s.Gaps&^allGaps != 0 || unknownLevel {
		return invalidf("unknown sandbox %.64q with gaps %#x", s.Level, uint16(s.Gaps))
	}
	return nil
}
