package wire

import "time"

// Kinds of the messages about snapshots (versions) of a running program's files. The opener of a
// [StreamVersions] sends one, and gets a [VersionReply].
const (
	KindNewVersion       Kind = 0x78
	KindCheckpointWanted Kind = 0x79
	KindReplicate        Kind = 0x7a
	KindVersionReply     Kind = 0x7b
	KindDeposit          Kind = 0x7d
)

// Limits of the messages on a [StreamVersions].
const (
	MaxDropped   = 1024 // snapshots that one [Replicate] can order a node to delete
	MaxDeposited = 64   // stored checkpoints that a hub lists in one reply
)

// A Secret is a random key from which proofs are derived.
type Secret [32]byte

// NoStep is the step number of a checkpoint for which the program gave none.
const NoStep = -1

// A Ticket is a random name for one snapshot (version) of a running program's files. Knowing it authorizes
// a node to fetch that version and nothing else. On a [StreamReplica] it is used in place of the job's ID.
type Ticket JobID

// FileVersion identifies a snapshot of files, taken while their program was running.
type FileVersion struct {
	Ticket Ticket `cbor:"1,keyasint"`
	Root   Digest `cbor:"2,keyasint"`
	Times  Digest `cbor:"3,keyasint"`
}

// NewVersion notifies a job's primary that a pilot has a new checkpoint, or a new snapshot of the files that are
// sent while the program runs (live files).
type NewVersion struct {
	Job     JobID       `cbor:"1,keyasint"`
	Of      Attempt     `cbor:"2,keyasint"`           // the attempt that wrote the files; in a sweep the rank is the index of a task
	Version FileVersion `cbor:"3,keyasint,omitzero"`  // the new snapshot; zero if the message carries only a warning
	Warning string      `cbor:"4,keyasint,omitempty"` // why files could not be included

	Checkpoint uint32 `cbor:"5,keyasint,omitempty"` // number of the checkpoint within the attempt; 0 if the snapshot is of output files that are sent while the program runs
	Step       int64  `cbor:"6,keyasint,omitempty"`
	Last       bool   `cbor:"7,keyasint,omitempty"` // the program has ended; the pilot waits until this snapshot is stored

	// Blobs holds the manifests and new chunks of the snapshot if they are small, so that the receiver
	// need not fetch them. It is not used for checkpoints.
	Blobs [][]byte `cbor:"8,keyasint,omitempty"`
}

// Kind implements [Message].
func (*NewVersion) Kind() Kind { return KindNewVersion }

// Validate implements [Message].
func (v *NewVersion) Validate() error {
	return firstError(checkStep(v.Step), checkText("warning", v.Warning, MaxReason))
}

// CheckpointWanted asks a job's primary which checkpoint an attempt starts with.
type CheckpointWanted struct {
	Job    JobID   `cbor:"1,keyasint"`
	Of     Attempt `cbor:"2,keyasint"`
	Failed Ticket  `cbor:"3,keyasint,omitzero"`  // the checkpoint named in the previous answer, if it could not be fetched
	List   bool    `cbor:"4,keyasint,omitempty"` // the request is only for [VersionReply.Saved]
}

// Kind implements [Message].
func (*CheckpointWanted) Kind() Kind { return KindCheckpointWanted }

// Validate implements [Message].
func (*CheckpointWanted) Validate() error { return nil }

// Replicate is a launcher's order to a node that stores snapshots of programs' files.
type Replicate struct {
	Drop  []Ticket    `cbor:"1,keyasint,omitempty"` // the snapshots to delete
	Depot *DepotOrder `cbor:"6,keyasint,omitempty"`
}

// A DepotOrder makes a hub store a job's checkpoints for the pilots of its site, for use while the launcher is
// away. The reply lists the stored checkpoints. See [Deposit].
//
// A pilot stores none for other nodes. It lists those of its own programs that have ended while the launcher was away.
type DepotOrder struct {
	Job   JobID         `cbor:"1,keyasint"`
	Lease time.Duration `cbor:"2,keyasint,omitempty"` // how long the hub keeps the checkpoints after the last order or new checkpoint; 0 closes the store
	After uint64        `cbor:"3,keyasint,omitempty"` // the launcher knows the stored checkpoints up to this sequence number, and orders their removal itself
	Site  string        `cbor:"4,keyasint,omitempty"` // the hub's site
	Saved TaskSet       `cbor:"5,keyasint,omitempty"` // includes all tasks of which the launcher knows a checkpoint
	Newer TaskSet       `cbor:"6,keyasint,omitempty"` // includes all tasks that must not start from a stored checkpoint up to After
}

// Kind implements [Message].
func (*Replicate) Kind() Kind { return KindReplicate }

// Validate implements [Message].
func (r *Replicate) Validate() error {
	if len(r.Drop) > MaxDropped {
		return invalidf("too many snapshots to delete: %d", len(r.Drop))
	}
	if r.Depot == nil {
		return nil
	}
	return firstError(checkTime("lease", r.Depot.Lease), r.Depot.Saved.validate(), r.Depot.Newer.validate())
}

// A Checkpoint describes a checkpoint that is stored at a hub. The fields are those of [NewVersion].
type Checkpoint struct {
	Of      Attempt     `cbor:"1,keyasint"`
	Version FileVersion `cbor:"2,keyasint,omitzero"`
	Number  uint32      `cbor:"3,keyasint,omitempty"`
	Step    int64       `cbor:"4,keyasint,omitempty"`
}

// Deposit asks a hub to fetch a checkpoint from the caller, and to hold it. The caller is a pilot of the hub's site, or
// the launcher.
type Deposit struct {
	Job        JobID      `cbor:"1,keyasint"`
	Checkpoint Checkpoint `cbor:"2,keyasint"`           // without a version, it only announces the checkpoint
	Done       bool       `cbor:"4,keyasint,omitempty"` // the worker or task no longer needs its stored checkpoints

	// Only a launcher sets these fields.
	After   uint64 `cbor:"5,keyasint,omitempty"` // see [DepotOrder.After]; the hub refuses the request if it has a later checkpoint of the task
	Foreign bool   `cbor:"6,keyasint,omitempty"` // the checkpoint was written at another site
}

// Kind implements [Message].
func (*Deposit) Kind() Kind { return KindDeposit }

// Validate implements [Message].
func (d *Deposit) Validate() error {
	if d.Checkpoint.Of.Rank >= MaxTasks {
		return invalidf("rank %d of a checkpoint is out of range", d.Checkpoint.Of.Rank)
	}
	return checkStep(d.Checkpoint.Step)
}

// Deposited is a hub's record of a checkpoint that it stores. Without a version, it records a [Deposit] with Done.
type Deposited struct {
	Seq        uint64     `cbor:"1,keyasint"`
	From       NodeID     `cbor:"2,keyasint"`
	Checkpoint Checkpoint `cbor:"3,keyasint"`
	Supplied   bool       `cbor:"4,keyasint,omitempty"` // a launcher has sent the checkpoint
	Outdated   bool       `cbor:"5,keyasint,omitempty"` // see [DepotOrder.Newer]
}

// VersionReply answers the other messages on a [StreamVersions].
type VersionReply struct {
	Error string `cbor:"1,keyasint,omitempty"`
	Wait  bool   `cbor:"2,keyasint,omitempty"` // the caller should retry shortly
	// Unknown is set, together with the Error field, if the requesting node is not known to run the
	// worker's attempt that it names. A launcher that has just taken over may learn of the attempt shortly
	// afterwards.
	Unknown bool `cbor:"9,keyasint,omitempty"`
	// Retain answers the [NewVersion] of an attempt's last checkpoint. The launcher cannot store that checkpoint, so
	// the pilot must treat it as if the launcher were away.
	Retain bool `cbor:"14,keyasint,omitempty"`

	// The following fields answer a [CheckpointWanted]. If Version is zero, the attempt starts without a
	// checkpoint.
	Version FileVersion `cbor:"3,keyasint,omitzero"`
	From    []Address   `cbor:"4,keyasint,omitempty"`
	// SameSite means that the checkpoint was written at the site of the attempt. Only then
	// may it replace the job's inputs.
	SameSite bool `cbor:"8,keyasint,omitempty"`
	// Reused is set, together with Wait, if the checkpoint belongs to an attempt with the same number or a higher one.
	Reused bool `cbor:"12,keyasint,omitempty"`
	// Saved includes all tasks that may have a checkpoint; see [CheckpointWanted.List].
	Saved TaskSet `cbor:"13,keyasint,omitempty"`

	// The following fields answer a [DepotOrder].
	Deposits []Deposited `cbor:"7,keyasint,omitempty"`
	Opened   bool        `cbor:"10,keyasint,omitempty"` // the order is the first one for the job at this hub
	Setbacks []uint32    `cbor:"11,keyasint,omitempty"` // the first tasks that have started without their newest checkpoint
}

// Kind implements [Message].
func (*VersionReply) Kind() Kind { return KindVersionReply }

// Validate implements [Message].
func (r *VersionReply) Validate() error {
	err := firstError(checkText("error", r.Error, MaxReason), checkVersionHolders(r.From), r.Saved.validate())
	for _, x := range r.Deposits {
		err = firstError(err, checkStep(x.Checkpoint.Step))
	}
	if n := max(len(r.Deposits), len(r.Setbacks)); n > MaxDeposited {
		return invalidf("reply lists too many checkpoints: %d", n)
	}
	return err
}

func checkStep(step int64) error {
	if step < NoStep {
		return invalidf("checkpoint step %d is out of range", step)
	}
	return nil
}

func checkVersionHolders(list []Address) error {
	if len(list) > MaxHolders {
		return invalidf("too many nodes listed as sources of a snapshot: %d", len(list))
	}
	for i := range list {
		if err := list[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}
