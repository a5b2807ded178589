package wire

import (
	"slices"
	"time"
)

// A Bundle describes results that are downloaded, handed over, held and deleted together: those of tasks
// that ended at about the same time, or those of one worker.
type Bundle struct {
	Seq   uint64    `cbor:"1,keyasint"` // number of a bundle of tasks; consecutive from 1, per job and pilot
	Ended []TaskEnd `cbor:"2,keyasint"`
	Root  Digest    `cbor:"3,keyasint,omitzero"`   // manifest of the result files; zero means none
	Times Digest    `cbor:"4,keyasint,omitzero"`   // digest of the modification times of the files in the manifest Root
	Of    NodeID    `cbor:"7,keyasint,omitzero"`   // set on a hub: the pilot that ran the tasks; see [Handover]
	Host  string    `cbor:"20,keyasint,omitempty"` // host name of the pilot that the Of field names

	// Outputs is a copy of the tasks' packed stdout and stderr, if they are short and Root has no other files.
	// It saves the launcher a download. The sender may always omit it.
	Outputs []byte `cbor:"21,keyasint,omitempty"`

	// Blobs are copies of the manifest, modification times and chunks of Root, if those are small. They too save
	// the launcher a download, and the sender may always omit them.
	Blobs [][]byte `cbor:"24,keyasint,omitempty"`

	// Bulky means that some task has files or long outputs. Such a bundle is acknowledged as soon as it is
	// stored, because the next tasks may be waiting for its disk space.
	Bulky bool `cbor:"23,keyasint,omitempty"`

	// Worker is set for the results of a worker, which have no Seq and no tasks. See [WorkerBundle].
	Worker *WorkerEnd `cbor:"22,keyasint,omitempty"`
}

// WorkerEnd describes how a worker ended. Its stdout and stderr are streamed, and so are not among the files of
// its [Bundle].
type WorkerEnd struct {
	Attempt Attempt `cbor:"1,keyasint"`
	Result  Result  `cbor:"2,keyasint"`
}

// WorkerBundle returns the bundle with the results of one worker.
func WorkerBundle(a Attempt, r Result) Bundle {
	return Bundle{Root: r.Root, Times: r.Times, Worker: &WorkerEnd{a, r}}
}

// A BundleID identifies a [Bundle] on the node that stores it. Either Worker or Seq is zero.
type BundleID struct {
	Job    JobID   `cbor:"1,keyasint"`
	Worker Attempt `cbor:"2,keyasint,omitzero"`
	Seq    uint64  `cbor:"3,keyasint,omitempty"`
}

// ID returns the identity of b, which belongs to job.
func (b *Bundle) ID(job JobID) BundleID {
	if b.Worker != nil {
		return BundleID{Job: job, Worker: b.Worker.Attempt}
	}
	return BundleID{Job: job, Seq: b.Seq}
}

// Bundle returns the identity of the worker's results.
func (k Key) Bundle() BundleID { return BundleID{Job: k.Job, Worker: Attempt{k.Rank, k.Attempt}} }

// IsWorker reports whether the bundle has the results of a worker, and not those of tasks.
func (id BundleID) IsWorker() bool { return id.Worker != Attempt{} }

// Key returns the key of the bundle's worker. No worker has the key of a bundle of tasks.
func (id BundleID) Key() Key { return Key{id.Job, id.Worker.Rank, id.Worker.Attempt} }

// Validate reports the first field that is out of its limits.
func (b *Bundle) Validate() error {
	if w := b.Worker; w != nil {
		hasTasks := b.Seq != 0 || len(b.Ended) > 0 || b.copies() > 0
		if hasTasks || b.Root != w.Result.Root || b.Times != w.Result.Times {
			return invalidf("bundle of worker %d has other results than those of the worker", w.Attempt.Rank)
		}
		return firstError(checkAttempts([]Attempt{w.Attempt}), w.Result.Validate(), checkText("host", b.Host, MaxName))
	}

	if b.Seq == 0 || len(b.Ended) == 0 || len(b.Ended) > MaxEnded {
		return invalidf("group %d of task results has an invalid number, or an invalid count of tasks (%d)", b.Seq, len(b.Ended))
	}
	for i := range b.Ended {
		e := &b.Ended[i]
		if e.Index >= MaxTasks || e.Attempt == 0 {
			return invalidf("attempt %d of task %d is out of range", e.Attempt, e.Index)
		}
		if err := firstError(checkTime("run time of a task", e.Took), e.Usage.validate(), checkClock(e.Start), e.Exit.Validate()); err != nil {
			return err
		}
		for _, text := range e.Warnings {
			if err := checkText("warning", text, MaxReason); err != nil {
				return err
			}
		}
	}

	if n := b.texts(); n > maxEndedText {
		return invalidf("group of task results has too much text: %d bytes", n)
	}
	return checkText("host", b.Host, MaxName)
}

// Shifted returns a copy of b with the start times on the receiver's clock, which reads now and is ahead of
// the sender's clock by offset. It removes times that are older than [MaxTime], and limits the others to now.
func (b *Bundle) Shifted(offset, now time.Duration) *Bundle {
	shifted := *b
	shifted.Ended = slices.Clone(b.Ended)
	for i := range shifted.Ended {
		e := &shifted.Ended[i]
		if e.Start == 0 || e.Start+offset < now-MaxTime {
			e.Start = 0
		} else {
			e.Start = min(e.Start+offset, now)
		}
	}
	return &shifted
}

// itemOverhead is added to the length of each warning and blob, so that maxEndedText also limits their number.
const itemOverhead = 8

// copies returns the size of the results that b itself contains.
func (b *Bundle) copies() int {
	n := len(b.Outputs)
	for _, blob := range b.Blobs {
		n += len(blob) + itemOverhead
	}
	return n
}

// DropCopies removes the results that b itself contains, so that it takes little memory. They can still be downloaded.
func (b *Bundle) DropCopies() {
	b.Outputs = nil
	b.Blobs = nil
}

func (b *Bundle) texts() int {
	n := len(b.Host) + b.copies()
	for i := range b.Ended {
		n += b.Ended[i].Exit.Why.size()
		for _, text := range b.Ended[i].Warnings {
			n += len(text) + itemOverhead
		}
	}
	return n
}

// Clip shortens or drops the warnings and exit reasons of the tasks until b is within its size limits.
// The copies of the results are dropped first, and then the warnings.
func (b *Bundle) Clip() {
	left := maxEndedText - len(b.Host)
	for i := range b.Ended {
		why := b.Ended[i].Exit.Why.Clip(MaxReason)
		if why.size() > left {
			why = Reason{}
		}
		left -= why.size()
		b.Ended[i].Exit.Why = why
	}

	for i := range b.Ended {
		var warnings []string
		for _, text := range b.Ended[i].Warnings {
			text = Clip(text, MaxReason)
			if size := len(text) + itemOverhead; size <= left {
				left -= size
				warnings = append(warnings, text)
			}
		}
		b.Ended[i].Warnings = warnings
	}

	if b.copies() > left {
		b.DropCopies()
	}
}
