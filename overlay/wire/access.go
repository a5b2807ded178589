package wire

import "slices"

// StreamAccess leads into a worker, or from there to a port at home: package pilot/access has its protocol.
const StreamAccess StreamKind = 40

// MaxReversePorts is how many ports a job may share.
const MaxReversePorts = 64

// ReversePorts names ports of the launcher's machine that workers find at their own localhost.
type ReversePorts struct {
	Ports     []uint16 `cbor:"1,keyasint"`
	Home      NodeID   `cbor:"2,keyasint"`
	Localhost string   `cbor:"3,keyasint"` // by which a pilot knows that it is on that machine
}

func (s *ReversePorts) validate() error {
	if s == nil {
		return nil
	}
	if len(s.Ports) > MaxReversePorts || slices.Contains(s.Ports, 0) {
		return invalidf("share of %d ports, or of port 0", len(s.Ports))
	}
	return checkText("localhost", s.Localhost, MaxName)
}

// Once says that only worker 0 runs the program, which starts processes in the others.
type Once struct {
	// MPI is the name of mpirun, if the program is known to use it: then all hosts need the same version.
	MPI string `cbor:"1,keyasint,omitempty"`
	// Threads is how many cores each rank has; 0 means that the program decides.
	Threads uint32 `cbor:"2,keyasint,omitempty"`
}

func (o *Once) validate() error {
	if o == nil {
		return nil
	}
	return checkText("name of mpirun", o.MPI, MaxPath)
}

// Unfit says of a failed start that further ones would fail too.
type Unfit uint8

// Where they would.
const (
	UnfitPilot Unfit = 1
	UnfitSite  Unfit = 2
)
