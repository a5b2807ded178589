package wire

import "time"

// Kinds of the messages on a [StreamVersions]. The opener sends one, and gets a [VersionReply].
const (
	KindNewVersion       Kind = 0x78
	KindCheckpointWanted Kind = 0x79
	KindReplicate        Kind = 0x7a
	KindVersionReply     Kind = 0x7b
	KindDepotsWanted     Kind = 0x7c
	KindDeposit          Kind = 0x7d
)

// Limits of these messages.
const (
	MaxDropped   = 1024 // tickets that a [Replicate] can name
	MaxDeposited = 64   // deposits in a reply
	MaxNote      = 512  // bytes
)

// A Secret is a key for encryption.
type Secret [32]byte

// NoStep is the step of a checkpoint whose program names none.
const NoStep = -1

// A Ticket is a random name for one version of files. Whoever was told it may fetch that version,
// and nothing else: on a [StreamReplica] it stands in the place of the job.
type Ticket JobID

// FileVersion names files as they were at one moment while their program ran.
type FileVersion struct {
	Ticket Ticket `cbor:"1,keyasint"`
	Root   Digest `cbor:"2,keyasint"`
	Times  Digest `cbor:"3,keyasint"`
}

// NewVersion tells a job's primary that a pilot holds a version of live files or a checkpoint.
type NewVersion struct {
	Job     JobID       `cbor:"1,keyasint"`
	Of      Attempt     `cbor:"2,keyasint"`           // in a sweep the rank is the index of a task
	Version FileVersion `cbor:"3,keyasint,omitzero"`  // zero: there is only the warning
	Warning string      `cbor:"4,keyasint,omitempty"` // why files could not be taken

	Checkpoint uint32 `cbor:"5,keyasint,omitempty"` // counts those of the attempt; 0 for live files
	Step       int64  `cbor:"6,keyasint,omitempty"`
	Last       bool   `cbor:"7,keyasint,omitempty"` // the program has ended: the pilot waits until this is safe

	// Blobs are the lists and the new chunks of live files, if they are small: then nothing has to be fetched.
	Blobs [][]byte `cbor:"8,keyasint,omitempty"`
}

// Kind implements [Message].
func (*NewVersion) Kind() Kind { return KindNewVersion }

// Validate implements [Message].
func (m *NewVersion) Validate() error {
	if m.Step < NoStep {
		return invalidf("step %d", m.Step)
	}
	return checkText("warning", m.Warning, MaxReason)
}

// CheckpointWanted asks a job's primary which checkpoint an attempt starts with.
type CheckpointWanted struct {
	Job    JobID   `cbor:"1,keyasint"`
	Of     Attempt `cbor:"2,keyasint"`
	Failed Ticket  `cbor:"3,keyasint,omitzero"` // of the last answer, which could not be fetched
}

// Kind implements [Message].
func (*CheckpointWanted) Kind() Kind { return KindCheckpointWanted }

// Validate implements [Message].
func (*CheckpointWanted) Validate() error { return nil }

// Replicate is a launcher's order to drop some versions, and to do one more thing: to fetch and hold a version,
// to encrypt one that is held, or to keep a depot.
type Replicate struct {
	Drop    []Ticket    `cbor:"1,keyasint,omitempty"`
	Version FileVersion `cbor:"2,keyasint,omitzero"`
	From    []Address   `cbor:"3,keyasint,omitempty"`

	EncryptAs Ticket `cbor:"4,keyasint,omitzero"` // the reply names the encrypted version
	Key       Secret `cbor:"5,keyasint,omitzero"`

	Depot *DepotOrder `cbor:"6,keyasint,omitempty"`
}

// A DepotOrder has a hub take a [Deposit] from whoever knows a ticket. The reply lists the deposits.
type DepotOrder struct {
	Ticket Ticket        `cbor:"1,keyasint"`
	Lease  time.Duration `cbor:"2,keyasint,omitempty"` // after the last order or deposit; 0 closes the depot
	After  uint64        `cbor:"3,keyasint,omitempty"` // the launcher knows the deposits up to this one, and has them dropped itself
}

// Kind implements [Message].
func (*Replicate) Kind() Kind { return KindReplicate }

// Validate implements [Message].
func (m *Replicate) Validate() error {
	if len(m.Drop) > MaxDropped {
		return invalidf("%d tickets", len(m.Drop))
	}
	if m.Depot != nil && (m.Depot.Lease < 0 || m.Depot.Lease > MaxTime) {
		return invalidf("lease %v", m.Depot.Lease)
	}
	return checkVersionHolders(m.From)
}

// DepotsWanted asks a launcher for [Depots].
type DepotsWanted struct {
	Job JobID   `cbor:"1,keyasint"`
	Of  Attempt `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*DepotsWanted) Kind() Kind { return KindDepotsWanted }

// Validate implements [Message].
func (*DepotsWanted) Validate() error { return nil }

// Depots are the hubs that take a pilot's checkpoints while the launcher is away.
type Depots struct {
	Hubs    []Address `cbor:"1,keyasint,omitempty"` // the best one first
	Ticket  Ticket    `cbor:"2,keyasint"`
	Key     Secret    `cbor:"3,keyasint"`           // of the job's checkpoints
	NoteKey Secret    `cbor:"4,keyasint"`           // of this pilot's notes
	Own     []NodeID  `cbor:"5,keyasint,omitempty"` // the hubs that relay to this pilot
}

// Deposit asks a hub to fetch and hold an encrypted checkpoint.
type Deposit struct {
	Depot   Ticket      `cbor:"1,keyasint"`
	Rank    uint32      `cbor:"2,keyasint,omitempty"`
	Version FileVersion `cbor:"3,keyasint,omitzero"`  // zero: it asks only whether the hub would
	Note    []byte      `cbor:"4,keyasint,omitempty"` // for the launcher
	Hubs    []NodeID    `cbor:"5,keyasint,omitempty"` // that relay to the pilot
	Done    bool        `cbor:"6,keyasint,omitempty"` // the rank needs its deposits no more
}

// Kind implements [Message].
func (*Deposit) Kind() Kind { return KindDeposit }

// Validate implements [Message].
func (m *Deposit) Validate() error {
	if len(m.Note) > MaxNote || len(m.Hubs) > MaxHubs {
		return invalidf("note of %d bytes, %d hubs", len(m.Note), len(m.Hubs))
	}
	return nil
}

// Deposited is what a hub tells of a [Deposit].
type Deposited struct {
	Seq    uint64 `cbor:"1,keyasint"`
	From   NodeID `cbor:"2,keyasint"`
	Ticket Ticket `cbor:"3,keyasint"` // that the hub serves it under
	Note   []byte `cbor:"4,keyasint,omitempty"`
}

// An EncryptedCopy is a version at a node that cannot read it.
type EncryptedCopy struct {
	Version FileVersion `cbor:"1,keyasint"`
	At      Address     `cbor:"2,keyasint"`
	Key     Secret      `cbor:"3,keyasint"`
}

// VersionReply answers the other messages on a [StreamVersions].
type VersionReply struct {
	Error string `cbor:"1,keyasint,omitempty"`
	Wait  bool   `cbor:"2,keyasint,omitempty"` // ask again in a moment
	// Unknown accompanies the error that the sender is not known to run the attempt. A launcher
	// that has just taken over may know it a moment later.
	Unknown bool `cbor:"9,keyasint,omitempty"`

	// For a [CheckpointWanted]. Without a version the attempt starts with no checkpoint.
	Version FileVersion    `cbor:"3,keyasint,omitzero"`
	From    []Address      `cbor:"4,keyasint,omitempty"`
	Copy    *EncryptedCopy `cbor:"5,keyasint,omitempty"`
	// SameSite means that the checkpoint was written at the site of the attempt. Only then
	// may it replace the job's inputs.
	SameSite bool `cbor:"8,keyasint,omitempty"`

	Depots   *Depots     `cbor:"6,keyasint,omitempty"`
	Deposits []Deposited `cbor:"7,keyasint,omitempty"`
}

// Kind implements [Message].
func (*VersionReply) Kind() Kind { return KindVersionReply }

// Validate implements [Message].
func (m *VersionReply) Validate() error {
	err := firstError(checkText("error", m.Error, MaxReason), checkVersionHolders(m.From))
	if m.Copy != nil {
		err = firstError(err, m.Copy.At.Validate())
	}
	if m.Depots != nil {
		err = firstError(err, checkVersionHolders(m.Depots.Hubs), (&Deposit{Hubs: m.Depots.Own}).Validate())
	}
	if len(m.Deposits) > MaxDeposited {
		return invalidf("%d deposits", len(m.Deposits))
	}
	return err
}

func checkVersionHolders(list []Address) error {
	if len(list) > MaxHolders {
		return invalidf("%d holders", len(list))
	}
	for i := range list {
		if err := list[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}
