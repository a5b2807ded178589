package format

import (
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SandboxLevel describes a level of sandbox, such as "full (namespaces, Landlock and seccomp)".
func SandboxLevel(level wire.SandboxLevel) string {
	switch level {
	case wire.SandboxFull:
		return "full (namespaces, Landlock and seccomp)"
	case wire.SandboxNamespaces:
		return "namespaces (with seccomp; the kernel has no Landlock)"
	case wire.SandboxLandlock:
		return "landlock (with seccomp; the host forbids user namespaces)"
	}
	return "none"
}

// Sandbox describes a sandbox by its level, followed by the actions that it does not prevent.
func Sandbox(s wire.Sandbox) string {
	var actions []string
	for _, gap := range []struct {
		wire.SandboxGaps
		action string
	}{
		{wire.GapMetadata, "see whether a file of yours exists, and change its mode and times"},
		{wire.GapProcesses, "list other processes with their arguments, and lower the priority of yours"},
		{wire.GapSignals, "send signals to your other processes"},
		{wire.GapSharedMemory, "open your files in /dev/shm if it knows their names"},
		{wire.GapNetwork, "use the host's whole network"},
		{wire.GapSharedPorts, "connect to the port numbers of --share on other hosts"},
		{wire.GapSockets, "connect to Unix sockets of the host"},
	} {
		if s.Gaps&gap.SandboxGaps != 0 {
			actions = append(actions, gap.action)
		}
	}

	if len(actions) == 0 {
		return SandboxLevel(s.Level)
	}
	return SandboxLevel(s.Level) + ", in which a worker can still: " + strings.Join(actions, "; ")
}
