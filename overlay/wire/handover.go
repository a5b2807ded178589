package wire

import (
	"slices"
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

// Kinds of the messages on a [StreamRetain].
const (
	KindRetain   Kind = 0x1d
	KindRetained Kind = 0x1e
)

// Retain asks the node that has a [Bundle] to move its files to a directory that outlives the node until a
// lease ends. The launcher sends it when it cannot store the files, or when some files cannot be sent. A
// pilot that runs as a scheduler job forwards it to its hub, which fetches the files.
type Retain struct {
	Bundle  BundleID      `cbor:"1,keyasint"`
	Primary NodeID        `cbor:"2,keyasint"`
	Lease   time.Duration `cbor:"3,keyasint"`
	Root    Digest        `cbor:"5,keyasint,omitzero"`  // digest of the manifest of the result files
	Times   Digest        `cbor:"6,keyasint,omitzero"`  // digest of the result files' modification times
	Tasks   []TaskNumber  `cbor:"7,keyasint,omitempty"` // the tasks whose results are retained; none for a worker
	Size    int64         `cbor:"8,keyasint,omitempty"` // size of the result files in bytes; set by a pilot for its hub

	// Offer is stored with the files, so that a hub can offer them to a later launcher. It is nil if a launcher could
	// get nothing more from them.
	Offer *Handover `cbor:"9,keyasint,omitempty"`
}

// TaskNumber gives the number by which the user knows a task.
type TaskNumber struct {
	Index  uint32 `cbor:"1,keyasint,omitempty"`
	Number uint32 `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Retain) Kind() Kind { return KindRetain }

// Validate implements [Message].
func (r *Retain) Validate() error {
	invalidTasks := (len(r.Tasks) == 0) != r.Bundle.IsWorker() || len(r.Tasks) > MaxEnded
	invalidAmounts := r.Lease <= 0 || r.Size < 0
	if r.Primary.IsZero() || invalidAmounts || invalidTasks {
		return invalidf("invalid request to retain %d tasks (%d bytes) for %v", len(r.Tasks), r.Size, r.Lease)
	}
	if r.Offer == nil {
		return checkTime("lease", r.Lease)
	}
	return firstError(checkTime("lease", r.Lease), r.Offer.Validate())
}

// Retained answers a [Retain].
type Retained struct {
	Dir   string `cbor:"1,keyasint,omitempty"` // directory with a subdirectory for each worker or task
	AtHub bool   `cbor:"2,keyasint,omitempty"` // Dir is on the host of the site's hub
	Host  string `cbor:"3,keyasint,omitempty"` // name of the host that has Dir
	Error string `cbor:"4,keyasint,omitempty"` // why the results could not be retained

	// Held is set if the hub has left the results in its own store, from which only a launcher can get them. Dir is then
	// the session's directory.
	Held bool `cbor:"5,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Retained) Kind() Kind { return KindRetained }

// Validate implements [Message].
func (r *Retained) Validate() error {
	return firstError(checkText("directory", r.Dir, MaxReason), checkText("host", r.Host, MaxReason), checkText("error", r.Error, MaxReason))
}

// OfferStored is the request on a [StreamStored]. It asks a hub to report to the caller all undelivered results of a job
// that are on the hub's host, including those of a [Retain]. The caller must be the job's launcher, and may repeat the
// request.
type OfferStored struct {
	Job JobID `cbor:"1,keyasint"`
}

// Stored answers an [OfferStored].
type Stored struct {
	Bundles uint32 `cbor:"1,keyasint,omitempty"` // number of the job's bundles that no launcher has released
}

// MaxReleased is the maximum length of each list in a [ReleaseStored].
const MaxReleased = 1024

// ReleaseStored is the request on a [StreamRelease]. It asks a hub to remove its copies of results of ended jobs,
// because the launcher has stored those results. The results of a [Retain] remain. The reply is empty.
type ReleaseStored struct {
	Jobs    []JobID        `cbor:"1,keyasint,omitempty"` // all their results are released
	Workers []StoredWorker `cbor:"2,keyasint,omitempty"`
}

// Covers reports whether r releases a bundle of a job.
func (r *ReleaseStored) Covers(job JobID, b *Bundle) bool {
	if slices.Contains(r.Jobs, job) {
		return true
	}
	return b.Worker != nil && slices.Contains(r.Workers, b.StoredWorker(job))
}

// A StoredWorker identifies the results of one attempt of a worker. It includes the digest of the files, because a
// launcher and a hub that cannot reach each other may give two attempts the same number.
type StoredWorker struct {
	Job     JobID   `cbor:"1,keyasint"`
	Attempt Attempt `cbor:"2,keyasint"`
	Root    Digest  `cbor:"3,keyasint,omitzero"`
}

// StoredWorker returns the identity of b, which must have the results of a worker of job.
func (b *Bundle) StoredWorker(job JobID) StoredWorker {
	return StoredWorker{Job: job, Attempt: b.Worker.Attempt, Root: b.Root}
}
