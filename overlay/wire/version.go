package wire

// Kinds of the messages on a [StreamVersions]. The opener sends one, and gets a [VersionReply].
const (
	KindNewVersion       Kind = 0x78
	KindCheckpointWanted Kind = 0x79
	KindReplicate        Kind = 0x7a
	KindVersionReply     Kind = 0x7b
)

// MaxDropped is how many tickets a [Replicate] can name.
const MaxDropped = 1024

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

// Replicate is a launcher's order to drop some versions, and to fetch and hold another.
type Replicate struct {
	Drop    []Ticket    `cbor:"1,keyasint,omitempty"`
	Version FileVersion `cbor:"2,keyasint,omitzero"`
	From    []Address   `cbor:"3,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Replicate) Kind() Kind { return KindReplicate }

// Validate implements [Message].
func (m *Replicate) Validate() error {
	if len(m.Drop) > MaxDropped {
		return invalidf("%d tickets", len(m.Drop))
	}
	return checkVersionHolders(m.From)
}

// VersionReply answers the other messages on a [StreamVersions].
type VersionReply struct {
	Error string `cbor:"1,keyasint,omitempty"`
	Wait  bool   `cbor:"2,keyasint,omitempty"` // ask again in a moment

	// For a [CheckpointWanted]. Without a version the attempt starts with no checkpoint.
	Version FileVersion `cbor:"3,keyasint,omitzero"`
	From    []Address   `cbor:"4,keyasint,omitempty"`
}

// Kind implements [Message].
func (*VersionReply) Kind() Kind { return KindVersionReply }

// Validate implements [Message].
func (m *VersionReply) Validate() error {
	return firstError(checkText("error", m.Error, MaxReason), checkVersionHolders(m.From))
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
