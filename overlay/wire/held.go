package wire

import "slices"

// MaxHeldBytes limits the sum of [HeldBundle.Size] in a [HeldList], so that it fits in a frame.
const MaxHeldBytes = MaxFrame - 2*MaxPath

// ListHeld is the request on a [StreamListHeld]. It asks a hub or pilot which results are held on its host. It may be
// repeated.
type ListHeld struct {
	After string `cbor:"1,keyasint,omitempty"` // the [HeldList].Next of the previous page

	// A hub also reports the listed bundles of this job to its launcher. It leaves those of its pilots to them, unless
	// the job has ended, because they have then dropped it.
	Offer    JobID `cbor:"2,keyasint,omitzero"`
	HasEnded bool  `cbor:"3,keyasint,omitempty"`
}

// HeldList answers a [ListHeld].
type HeldList struct {
	Bundles []HeldBundle `cbor:"1,keyasint,omitempty"`
	Next    string       `cbor:"2,keyasint,omitempty"` // empty on the last page
}

// HeldBundle describes a bundle that is held at a site.
type HeldBundle struct {
	Name       string        `cbor:"1,keyasint"`
	Job        JobID         `cbor:"2,keyasint"`
	Worker     *StoredWorker `cbor:"3,keyasint,omitempty"`
	Tasks      []uint32      `cbor:"4,keyasint,omitempty"` // the indices of the tasks that have finished
	Stopped    []uint32      `cbor:"6,keyasint,omitempty"` // and of those that were stopped with their job
	Incomplete bool          `cbor:"5,keyasint,omitempty"` // the record is kept for files that cannot be sent
}

// Size returns an upper limit of the encoded size of h.
func (h *HeldBundle) Size() int { return 128 + len(h.Name) + 5*(len(h.Tasks)+len(h.Stopped)) }

// HeldOf describes the bundle of h, without setting Incomplete.
func HeldOf(name string, h *Handover) HeldBundle {
	b := &h.Bundle
	held := HeldBundle{Name: name, Job: h.Job}
	if b.Worker != nil {
		held.Worker = new(b.StoredWorker(h.Job))
	}
	for _, e := range b.Ended {
		if e.Exit.HasFinished() {
			held.Tasks = append(held.Tasks, e.Index)
		} else if e.Exit.Stopped() {
			held.Stopped = append(held.Stopped, e.Index)
		}
	}
	return held
}

// DeleteHeld is the request on a [StreamDeleteHeld]. It asks a hub or pilot to delete the bundles with the given names
// from a [HeldList]. It may be repeated. The reply is empty.
type DeleteHeld struct {
	Names []string `cbor:"1,keyasint"`
}

// HasFinished reports whether a program has ended by itself or at its time limit, so that it would not run again.
func (e Exit) HasFinished() bool { return e.Reason == ExitProgram || e.Reason == ExitLimit }

// HasWork reports whether the loss of b would waste work. It has the results of a program that has finished or was
// stopped with its job, or the files from which a worker continues.
func (b *Bundle) HasWork() bool {
	isResult := func(e Exit) bool { return e.HasFinished() || e.Stopped() }
	if b.Worker == nil {
		return slices.ContainsFunc(b.Ended, func(e TaskEnd) bool { return isResult(e.Exit) })
	}
	exit := b.Worker.Result.Exit
	return isResult(exit) || (exit.Reason == ExitDrained && !b.Root.IsZero())
}

// IsIncomplete reports whether the pilot that has made b has files of it that cannot be sent.
func (b *Bundle) IsIncomplete() bool {
	if b.Worker != nil {
		return b.Worker.Result.Missing > 0
	}
	return slices.ContainsFunc(b.Ended, func(e TaskEnd) bool { return e.Missing > 0 })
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
