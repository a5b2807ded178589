package wire

import "time"

// Kinds of the messages about snapshots (versions) of a running program's files. The opener of a
// [StreamVersions] sends one, and gets a [VersionReply].
const (
	KindNewVersion       Kind = 0x78
	KindCheckpointWanted Kind = 0x79
	KindReplicate        Kind = 0x7a
	KindVersionReply     Kind = 0x7b
	KindDepotWanted      Kind = 0x7c
	KindDeposit          Kind = 0x7d
)

// Limits of the messages on a [StreamVersions].
const (
	MaxDropped   = 1024 // snapshots that one [Replicate] can order a node to delete
	MaxDeposited = 64   // stored checkpoints that a hub lists in one reply
)

// A Secret is a random key from which proofs and tickets are derived.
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
	Failed Ticket  `cbor:"3,keyasint,omitzero"` // the checkpoint named in the previous answer, if it could not be fetched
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

// A DepotOrder makes a hub store checkpoints for any node that knows the secret in the Ticket field, for
// use while the launcher is away. The reply lists the stored checkpoints. See [Deposit].
type DepotOrder struct {
	Ticket Ticket        `cbor:"1,keyasint"`
	Lease  time.Duration `cbor:"2,keyasint,omitempty"` // how long the hub keeps the checkpoints after the last order or new checkpoint; 0 closes the store
	After  uint64        `cbor:"3,keyasint,omitempty"` // the launcher knows the stored checkpoints up to this sequence number, and orders their removal itself
}

// Kind implements [Message].
func (*Replicate) Kind() Kind { return KindReplicate }

// Validate implements [Message].
func (r *Replicate) Validate() error {
	if len(r.Drop) > MaxDropped {
		return invalidf("too many snapshots to delete: %d", len(r.Drop))
	}
	if r.Depot != nil && (r.Depot.Lease < 0 || r.Depot.Lease > MaxTime) {
		return invalidf("retention time %v of a hub's checkpoint store is out of range", r.Depot.Lease)
	}
	return nil
}

// DepotWanted asks a launcher which hub stores a pilot's checkpoints while the launcher is away; see
// [Depot].
type DepotWanted struct {
	Job JobID   `cbor:"1,keyasint"`
	Of  Attempt `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*DepotWanted) Kind() Kind { return KindDepotWanted }

// Validate implements [Message].
func (*DepotWanted) Validate() error { return nil }

// A Depot is the hub of a pilot's site, which accepts the pilot's checkpoints while the launcher is away.
type Depot struct {
	Hub    Address  `cbor:"1,keyasint"`
	Ticket Ticket   `cbor:"2,keyasint"`           // see [DepotOrder]
	Relays []NodeID `cbor:"3,keyasint,omitempty"` // the hubs that relay to the pilot
}

// A Checkpoint describes a checkpoint that a pilot stores at a hub. The fields are those of [NewVersion].
type Checkpoint struct {
	Of      Attempt     `cbor:"1,keyasint"`
	Version FileVersion `cbor:"2,keyasint,omitzero"`
	Number  uint32      `cbor:"3,keyasint,omitempty"`
	Step    int64       `cbor:"4,keyasint,omitempty"`
}

// Deposit asks a hub to fetch and hold a checkpoint.
type Deposit struct {
	Depot      Ticket     `cbor:"1,keyasint"`
	Checkpoint Checkpoint `cbor:"2,keyasint"`           // without a version, it asks only whether the hub would accept one
	Relays     []NodeID   `cbor:"3,keyasint,omitempty"` // the hubs that relay to the pilot
	Done       bool       `cbor:"4,keyasint,omitempty"` // the worker or task no longer needs its stored checkpoints
}

// Kind implements [Message].
func (*Deposit) Kind() Kind { return KindDeposit }

// Validate implements [Message].
func (d *Deposit) Validate() error {
	return firstError(checkStep(d.Checkpoint.Step), checkRelays(d.Relays))
}

// Deposited is a hub's record of a checkpoint that it stores for a pilot; see [Deposit].
type Deposited struct {
	Seq        uint64     `cbor:"1,keyasint"`
	From       NodeID     `cbor:"2,keyasint"`
	Checkpoint Checkpoint `cbor:"3,keyasint"`
}

// VersionReply answers the other messages on a [StreamVersions].
type VersionReply struct {
	Error string `cbor:"1,keyasint,omitempty"`
	Wait  bool   `cbor:"2,keyasint,omitempty"` // the caller should retry shortly
	// Unknown is set, together with the Error field, if the requesting node is not known to run the
	// worker's attempt that it names. A launcher that has just taken over may learn of the attempt shortly
	// afterwards.
	Unknown bool `cbor:"9,keyasint,omitempty"`

	// The following fields answer a [CheckpointWanted]. If Version is zero, the attempt starts without a
	// checkpoint.
	Version FileVersion `cbor:"3,keyasint,omitzero"`
	From    []Address   `cbor:"4,keyasint,omitempty"`
	// SameSite means that the checkpoint was written at the site of the attempt. Only then
	// may it replace the job's inputs.
	SameSite bool `cbor:"8,keyasint,omitempty"`

	Depot    *Depot      `cbor:"6,keyasint,omitempty"`
	Deposits []Deposited `cbor:"7,keyasint,omitempty"`
}

// Kind implements [Message].
func (*VersionReply) Kind() Kind { return KindVersionReply }

// Validate implements [Message].
func (r *VersionReply) Validate() error {
	err := firstError(checkText("error", r.Error, MaxReason), checkVersionHolders(r.From))
	if r.Depot != nil {
		err = firstError(err, r.Depot.Hub.Validate(), checkRelays(r.Depot.Relays))
	}
	for _, x := range r.Deposits {
		err = firstError(err, checkStep(x.Checkpoint.Step))
	}
	if len(r.Deposits) > MaxDeposited {
		return invalidf("reply lists too many stored checkpoints: %d", len(r.Deposits))
	}
	return err
}

func checkStep(step int64) error {
	if step < NoStep {
		return invalidf("checkpoint step %d is out of range", step)
	}
	return nil
}

func checkRelays(list []NodeID) error {
	if len(list) > MaxHubs {
		return invalidf("too many hubs listed as relays of a pilot: %d", len(list))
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
