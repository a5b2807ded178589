package wire

import "time"

// Kinds of the task protocol, spoken between the primary of a sweep and its pilots.
const (
	KindTasks      Kind = 0x1b
	KindTaskReport Kind = 0x1c
)

// Limits of the task protocol.
const (
	MaxTasks      = 1 << 20  // tasks of a sweep
	MaxBatches    = 64       // batches in one message
	MaxTaskRanges = 1024     // ranges in all of them
	MaxBundles    = 32       // bundles in one message
	MaxEnded      = 1024     // tasks in a bundle
	MaxEndedAll   = 4096     // tasks in all bundles of a message
	maxEndedText  = 16 << 10 // bytes of all texts of a bundle
	maxEndedTexts = 64 << 10 // and of all bundles of a message
)

// Range is a number of tasks whose indices follow each other.
type Range struct {
	First uint32 `cbor:"1,keyasint,omitempty"` // index
	Count uint32 `cbor:"2,keyasint"`
}

// Batch gives a pilot tasks to run or, with Recall, takes back those of them that have not begun.
type Batch struct {
	Seq     uint64  `cbor:"1,keyasint"`           // grows from batch to batch, in all of a sweep
	Attempt uint32  `cbor:"2,keyasint,omitempty"` // which start it is of each of its tasks, from 1 on; 0 in a Recall
	Ranges  []Range `cbor:"3,keyasint"`           // ascending
	Recall  bool    `cbor:"4,keyasint,omitempty"`
	Root    Digest  `cbor:"5,keyasint,omitzero"` // of the manifest of what its tasks alone get, in a directory INDEX for each; zero: nothing
	Times   Digest  `cbor:"6,keyasint,omitzero"` // of the modification times of these
}

// Tasks tells a pilot what it has to do of a sweep. It holds every batch that the pilot is not
// known to have seen, and is repeated until a [TaskReport] says that it has.
type Tasks struct {
	Job  JobID  `cbor:"1,keyasint"`
	Life uint64 `cbor:"7,keyasint,omitempty"` // of the pilot, see [TaskReport]; 0: the primary does not know it yet
	// Term grows when the primary begins anew with a pilot that it had lost: what the pilot has of
	// an older term and has not begun is void.
	Term    uint32  `cbor:"2,keyasint"`
	After   uint64  `cbor:"3,keyasint,omitempty"` // the batch before the first one here: the pilot has seen it
	Batches []Batch `cbor:"4,keyasint,omitempty"` // in order
	Known   uint64  `cbor:"5,keyasint,omitempty"` // bundles up to this one need not be told of again
	Home    uint64  `cbor:"6,keyasint,omitempty"` // and up to this one their files are at home
}

// Kind implements [Message].
func (*Tasks) Kind() Kind { return KindTasks }

// Validate implements [Message].
func (m *Tasks) Validate() error {
	if m.Term == 0 || m.Home > m.Known || len(m.Batches) > MaxBatches {
		return invalidf("term %d, %d of %d bundles at home, %d batches", m.Term, m.Home, m.Known, len(m.Batches))
	}
	last, ranges := m.After, 0
	for i := range m.Batches {
		b := &m.Batches[i]
		if b.Seq <= last || b.Recall != (b.Attempt == 0) || b.Recall && !b.Root.IsZero() {
			return invalidf("batch %d after %d, attempt %d", b.Seq, last, b.Attempt)
		}
		if err := CheckRanges(b.Ranges); err != nil {
			return err
		}
		last, ranges = b.Seq, ranges+len(b.Ranges)
	}
	if ranges > MaxTaskRanges {
		return invalidf("%d ranges of tasks", ranges)
	}
	return nil
}

// CheckRanges reports the first of some ranges that is empty, out of limits or not behind the one before.
func CheckRanges(list []Range) error {
	if len(list) == 0 {
		return invalidf("no tasks")
	}
	next := uint32(0)
	for _, r := range list {
		if r.Count == 0 || r.First < next || r.First >= MaxTasks || r.Count > MaxTasks-r.First {
			return invalidf("%d tasks from %d on, after %d", r.Count, r.First, next)
		}
		next = r.First + r.Count
	}
	return nil
}

// TaskEnd says how a task ended. A pilot answers every task that it was given with one. Its Exit's
// reason is [ExitDrained] when the task has not begun, or was stopped, because it was recalled or
// the pilot leaves: then it runs elsewhere.
type TaskEnd struct {
	Index   uint32        `cbor:"1,keyasint,omitempty"`
	Attempt uint32        `cbor:"2,keyasint"` // of its batch
	Exit    Exit          `cbor:"3,keyasint"`
	Took    time.Duration `cbor:"4,keyasint,omitempty"` // from its start to its end

	// Missing and Warnings have the same meaning as in a worker's [Result].
	Missing  uint32   `cbor:"5,keyasint,omitempty"`
	Warnings []string `cbor:"6,keyasint,omitempty"`
}

// Bundle is what some tasks left that ended at about the same time.
type Bundle struct {
	Seq   uint64    `cbor:"1,keyasint"` // from 1 on, without a gap, in one job at one pilot
	Ended []TaskEnd `cbor:"2,keyasint"`
	Root  Digest    `cbor:"3,keyasint,omitzero"`   // of the manifest of their files and outputs; zero: there are none
	Times Digest    `cbor:"4,keyasint,omitzero"`   // of the modification times of these
	Of    NodeID    `cbor:"7,keyasint,omitzero"`   // on a hub: the pilot whose tasks these are, see [Handover]
	Host  string    `cbor:"20,keyasint,omitempty"` // and the name of its host
}

// Validate reports the first field that is out of its limits.
func (b *Bundle) Validate() error {
	if b.Seq == 0 || len(b.Ended) == 0 || len(b.Ended) > MaxEnded {
		return invalidf("bundle %d of %d tasks", b.Seq, len(b.Ended))
	}
	for i := range b.Ended {
		e := &b.Ended[i]
		if e.Index >= MaxTasks || e.Attempt == 0 {
			return invalidf("attempt %d of task %d", e.Attempt, e.Index)
		}
		if err := firstError(checkTime("time of a task", e.Took), e.Exit.Validate()); err != nil {
			return err
		}
		for _, text := range e.Warnings {
			if err := checkText("warning", text, MaxReason); err != nil {
				return err
			}
		}
	}
	if n := b.texts(); n > maxEndedText {
		return invalidf("texts of %d bytes in a bundle", n)
	}
	return checkText("host", b.Host, MaxName)
}

// warningOverhead is added to the length of each warning, so that maxEndedText also limits their number.
const warningOverhead = 8

func (b *Bundle) texts() int {
	n := len(b.Host)
	for i := range b.Ended {
		n += b.Ended[i].Exit.Why.size()
		for _, text := range b.Ended[i].Warnings {
			n += len(text) + warningOverhead
		}
	}
	return n
}

// Clip shortens or drops texts until the bundle is within its limits. Warnings are dropped first.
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
			if size := len(text) + warningOverhead; size <= left {
				left -= size
				warnings = append(warnings, text)
			}
		}
		b.Ended[i].Warnings = warnings
	}
}

// TaskReport tells the primary of a sweep what became of the tasks that a pilot was given. The next
// one follows when [Tasks] shows that this one is known, or it is repeated.
type TaskReport struct {
	Job  JobID  `cbor:"1,keyasint"`
	Term uint32 `cbor:"2,keyasint"` // of the latest Tasks
	// Life grows when the pilot has forgotten the job, with all that it was given, and was granted
	// workers of it again: then its bundles are numbered anew.
	Life    uint64        `cbor:"3,keyasint"`
	Seen    uint64        `cbor:"4,keyasint,omitempty"` // the newest batch
	Delay   time.Duration `cbor:"5,keyasint,omitempty"` // since that came
	Bundles []Bundle      `cbor:"6,keyasint,omitempty"` // all that are not known, or the first of them
}

// Kind implements [Message].
func (*TaskReport) Kind() Kind { return KindTaskReport }

// Validate implements [Message].
func (m *TaskReport) Validate() error {
	if m.Term == 0 || m.Life == 0 || len(m.Bundles) > MaxBundles {
		return invalidf("term %d, life %d, %d bundles", m.Term, m.Life, len(m.Bundles))
	}
	ended, texts := 0, 0
	for i := range m.Bundles {
		b := &m.Bundles[i]
		if err := b.Validate(); err != nil {
			return err
		}
		if i > 0 && b.Seq != m.Bundles[i-1].Seq+1 {
			return invalidf("bundle %d after %d", b.Seq, m.Bundles[i-1].Seq)
		}
		ended, texts = ended+len(b.Ended), texts+b.texts()
	}
	if ended > MaxEndedAll || texts > maxEndedTexts {
		return invalidf("%d tasks and texts of %d bytes", ended, texts)
	}
	return checkTime("delay", m.Delay)
}

// Fits returns how many of some bundles one report can hold.
func (*TaskReport) Fits(list []Bundle) int {
	ended, texts := 0, 0
	for i := range list {
		ended, texts = ended+len(list[i].Ended), texts+list[i].texts()
		if i == MaxBundles || ended > MaxEndedAll || texts > maxEndedTexts {
			return i
		}
	}
	return len(list)
}
