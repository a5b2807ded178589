package wire

import (
	"time"
)

// KindHandover is the kind of [Handover], with which a pilot starts to transfer results to its hub.
const KindHandover Kind = 0x27

// Handover transfers a [Bundle] to a hub. A pilot sends it when the launcher has not collected the results within
// a few seconds. A worker's unacknowledged stdout and stderr follow on the stream, and the hub fetches the
// files from the pilot. The hub answers [Accepted] once it has everything. From then on the hub also reports the
// results to the job's primary; see [Status] and [TaskReport].
type Handover struct {
	Job     JobID         `cbor:"1,keyasint"`
	Epoch   uint32        `cbor:"2,keyasint"`
	Primary NodeID        `cbor:"3,keyasint"`
	Lease   time.Duration `cbor:"4,keyasint"`           // how long the job lives without a message from its primary
	Size    int64         `cbor:"7,keyasint,omitempty"` // size of the result files and their manifests, in bytes
	Bundle  Bundle        `cbor:"8,keyasint"`
	Now     time.Duration `cbor:"9,keyasint,omitempty"` // the sender's monotonic clock when it sent the message
	Origin  Origin        `cbor:"10,keyasint,omitzero"` // see [Status]
}

// Kind implements [Message].
func (*Handover) Kind() Kind { return KindHandover }

// Validate implements [Message].
func (h *Handover) Validate() error {
	if h.Primary.IsZero() || h.Lease <= 0 || h.Size < 0 {
		return invalidf("transfer of %d bytes of results to a hub has no primary, no lease or a negative size", h.Size)
	}
	return firstError(checkTime("lease", h.Lease), checkClock(h.Now), h.Origin.validate(), h.Bundle.Validate())
}

// TaskNumber gives the number by which the user knows a task.
type TaskNumber struct {
	Index  uint32 `cbor:"1,keyasint,omitempty"`
	Number uint32 `cbor:"2,keyasint,omitempty"`
}
