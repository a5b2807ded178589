package wire

import "slices"

// StreamAccess is a stream into a worker, or from a worker to a port on the launcher's machine. Package
// pilot/access defines its protocol.
const StreamAccess StreamKind = 40

// MaxReversePorts is how many ports of the launcher's machine a job's workers may reach.
const MaxReversePorts = 64

// ReversePorts lists ports of the launcher's machine that workers can reach on their own localhost.
type ReversePorts struct {
	Ports     []uint16 `cbor:"1,keyasint"`
	Launcher  NodeID   `cbor:"2,keyasint"`
	Localhost string   `cbor:"3,keyasint"` // identifies the launcher's machine, so that a pilot can detect that it runs there
}

func (p *ReversePorts) validate() error {
	if p == nil {
		return nil
	}
	if len(p.Ports) > MaxReversePorts || slices.Contains(p.Ports, 0) {
		return invalidf("list of %d shared ports is too long or contains port 0", len(p.Ports))
	}
	return checkText("localhost", p.Localhost, MaxName)
}

// Once specifies that only worker 0 runs the program, which then starts processes in the other workers.
type Once struct {
	// MPI is the name of mpirun, if the program is known to use it. All hosts then need the same MPI
	// version.
	MPI string `cbor:"1,keyasint,omitempty"`
}

func (o *Once) validate() error {
	if o == nil {
		return nil
	}
	return checkText("name of mpirun", o.MPI, MaxPath)
}

// Unfit is the scope, one pilot or a whole site, in which further starts of a job's workers would fail
// after one has failed.
type Unfit uint8

// The scopes in which further starts would fail.
const (
	UnfitPilot Unfit = 1
	UnfitSite  Unfit = 2
	// UnfitFurther means that the pilot has room only for the sweep's other workers.
	UnfitFurther Unfit = 3
)
