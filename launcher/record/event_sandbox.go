package record

import (
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Sandboxed reports that workers at a site run in a sandbox. It occurs once for each kind of sandbox at the site.
type Sandboxed struct {
	Site  string            `json:"site"`  // name of the site
	Host  string            `json:"host"`  // name of the first host with this sandbox
	Level wire.SandboxLevel `json:"level"` // "full", "namespaces" or "landlock"
	// the sum of the actions that the sandbox does not prevent: 1 file metadata, 2 listing processes,
	// 4 signals, 8 shared memory, 16 network, 32 shared port numbers on other hosts, 64 Unix sockets
	Gaps wire.SandboxGaps `json:"gaps,omitempty"`
}

// EventType implements [EventData].
func (Sandboxed) EventType() string { return "sandbox" }

// String describes the sandbox for people.
func (s Sandboxed) String() string { return format.Sandbox(wire.Sandbox{Level: s.Level, Gaps: s.Gaps}) }
