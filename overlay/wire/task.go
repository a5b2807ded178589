package wire

import "time"

// Kinds of the messages between a sweep's primary and its pilots.
const (
	KindTasks      Kind = 0x1b
	KindTaskReport Kind = 0x1c
)

// Limits of the task protocol.
const (
	MaxTasks      = 1 << 20  // tasks of a sweep
	MaxBatches    = 64       // batches of tasks in one message
	MaxTaskRanges = 1024     // ranges in all batches of one message
	MaxBundles    = 32       // groups of task results ([Bundle]) in one message
	MaxEnded      = 1024     // task results in one [Bundle]
	MaxEndedAll   = 2048     // total task results in one message
	maxEndedText  = 16 << 10 // total bytes of warnings, outputs and other text in one [Bundle] of task results
	maxEndedTexts = 64 << 10 // total bytes of warnings, outputs and other text in all task results of a message
)

// Range is a range of consecutive task indices.
type Range struct {
	First uint32 `cbor:"1,keyasint,omitempty"` // index of the first task
	Count uint32 `cbor:"2,keyasint"`
}

// Batch assigns tasks to a pilot. If Recall is set, it instead withdraws those of the listed tasks that
// have not started.
type Batch struct {
	Seq     uint64  `cbor:"1,keyasint"`           // increases with each batch, across the whole sweep
	Attempt uint32  `cbor:"2,keyasint,omitempty"` // attempt number of the tasks, starting at 1; 0 if Recall is set
	Ranges  []Range `cbor:"3,keyasint"`           // indices of the tasks, ascending
	Recall  bool    `cbor:"4,keyasint,omitempty"`
	Root    Digest  `cbor:"5,keyasint,omitzero"`  // manifest of the per-task inputs, in one directory INDEX per task; zero means none
	Times   Digest  `cbor:"6,keyasint,omitzero"`  // digest of the modification times of the per-task inputs in the manifest Root
	First   bool    `cbor:"7,keyasint,omitempty"` // the tasks start before those that already wait
	Resume  bool    `cbor:"8,keyasint,omitempty"` // another primary may have run tasks, so even a first attempt may have a checkpoint
}

// Tasks sends a pilot its work in a sweep. It contains every batch of tasks that the pilot has not
// acknowledged. The sweep's primary repeats it until a [TaskReport] acknowledges them.
type Tasks struct {
	Job  JobID  `cbor:"1,keyasint"`
	Life uint64 `cbor:"7,keyasint,omitempty"` // the pilot's restart counter for the job, as it last reported it in [TaskReport].Life; 0 if not yet known
	// Term is the generation number of the pilot's task assignments. It increases when the sweep's primary starts
	// again with a pilot that it had considered lost. The pilot discards unstarted tasks from older generations.
	Term      uint32  `cbor:"2,keyasint"`
	After     uint64  `cbor:"3,keyasint,omitempty"` // sequence number of the last batch of tasks that the pilot is known to have received; the batches in this message follow it
	Batches   []Batch `cbor:"4,keyasint,omitempty"` // the unacknowledged batches of tasks, in order
	Known     uint64  `cbor:"5,keyasint,omitempty"` // the pilot need not report again the groups of task results ([Bundle]) up to this number
	Delivered uint64  `cbor:"6,keyasint,omitempty"` // the files of all groups of task results ([Bundle]) up to this number have reached the launcher

	// Unstored lists the exceptions to Delivered: bundles that the launcher could not store. They must not be deleted.
	Unstored []uint64 `cbor:"8,keyasint,omitempty"`
}

// MaxUnstored is the maximum length of [Tasks].Unstored.
const MaxUnstored = 1024

// Kind implements [Message].
func (*Tasks) Kind() Kind { return KindTasks }

// Validate implements [Message].
func (t *Tasks) Validate() error {
	if t.Term == 0 || t.Delivered > t.Known || len(t.Batches) > MaxBatches {
		return invalidf("task assignment is out of range: generation %d, %d of %d result groups delivered, %d batches", t.Term, t.Delivered, t.Known, len(t.Batches))
	}

	if len(t.Unstored) > MaxUnstored {
		return invalidf("too many unstored bundles: %d", len(t.Unstored))
	}

	last := t.After
	ranges := 0
	for i := range t.Batches {
		b := &t.Batches[i]
		invalidRecall := b.Recall != (b.Attempt == 0) || (b.Recall && !b.Root.IsZero())
		if b.Seq <= last || invalidRecall {
			return invalidf("batch %d (after %d, attempt %d) is out of order or inconsistent", b.Seq, last, b.Attempt)
		}
		if err := CheckRanges(b.Ranges); err != nil {
			return err
		}
		last = b.Seq
		ranges = ranges + len(b.Ranges)
	}

	if ranges > MaxTaskRanges {
		return invalidf("too many task ranges: %d", ranges)
	}
	return nil
}

// CheckRanges returns an error if list is empty, or for the first range that is empty, exceeds the limits,
// or does not come after the previous one.
func CheckRanges(list []Range) error {
	if len(list) == 0 {
		return invalidf("list of tasks is empty")
	}
	next := uint32(0)
	for _, r := range list {
		outOfRange := r.First >= MaxTasks || r.Count > MaxTasks-r.First
		if r.Count == 0 || r.First < next || outOfRange {
			return invalidf("range of %d tasks from index %d is empty, too large or starts before index %d", r.Count, r.First, next)
		}
		next = r.First + r.Count
	}
	return nil
}

// TaskEnd describes how a task ended. A pilot reports one for every task assigned to it. Exit.Reason is
// [ExitDrained] if the task was not started, or was interrupted, because it was recalled or the pilot is
// leaving. Such a task runs again elsewhere. A task that is stopped with its job has results; see [Exit.Stopped].
type TaskEnd struct {
	Index   uint32        `cbor:"1,keyasint,omitempty"`
	Attempt uint32        `cbor:"2,keyasint"` // attempt number of the task, copied from the [Batch] that assigned it
	Exit    Exit          `cbor:"3,keyasint"`
	Took    time.Duration `cbor:"4,keyasint,omitempty"` // run time of the task

	// Missing and Warnings have the same meaning as in a worker's [Result].
	Missing  uint32   `cbor:"5,keyasint,omitempty"`
	Warnings []string `cbor:"6,keyasint,omitempty"`

	Usage // has the keys 7 and 8

	// Start is when the task started; 0 if unknown. It is a time on the monotonic clock of the node that has
	// this value. A node that receives it converts it with [Bundle.Shifted], which can make it negative.
	Start time.Duration `cbor:"9,keyasint,omitempty"`

	// Saved reports that the attempt has written a checkpoint.
	Saved bool `cbor:"10,keyasint,omitempty"`
	// NeedsLauncher reports that the attempt was not started, because only the launcher can find its checkpoint.
	NeedsLauncher bool `cbor:"11,keyasint,omitempty"`

	Mounts Mounts `cbor:"12,keyasint,omitempty"`
}

// Usage holds the measurements of a task's processes. Each is 0 if unknown. Its fields are encoded as those of the
// [TaskEnd] that embeds it, so a new field needs a key that TaskEnd does not use.
type Usage struct {
	CPU    time.Duration `cbor:"7,keyasint,omitempty"` // total processor time; that of many cores can exceed [MaxTime]
	Memory int64         `cbor:"8,keyasint,omitempty"` // peak total memory in bytes
}

func (u Usage) validate() error {
	if u.CPU < 0 || u.Memory < 0 || u.Memory > MaxBytes {
		return invalidf("CPU time (%v) or peak memory (%d bytes) is out of range", u.CPU, u.Memory)
	}
	return nil
}

// maxClock limits the readings of a node's monotonic clock, so that sums of a few cannot overflow. It is
// about 36 years.
const maxClock = time.Duration(1 << 60)

func checkClock(t time.Duration) error {
	if t < -maxClock || t > maxClock {
		return invalidf("clock reading is out of range: %v", t)
	}
	return nil
}

// TaskReport reports the outcome of a pilot's tasks to the sweep's primary. The pilot repeats it until a [Tasks]
// message acknowledges it, and then sends the next report.
type TaskReport struct {
	Job  JobID  `cbor:"1,keyasint"`
	Term uint32 `cbor:"2,keyasint"` // generation number of the latest task assignment received; see [Tasks].Term
	// Life is the pilot's restart counter for the job. It increases when the pilot has forgotten the job
	// and its tasks, and is then assigned workers of the job again. The numbering of results
	// ([Bundle].Seq) then restarts.
	Life    uint64        `cbor:"3,keyasint"`
	Seen    uint64        `cbor:"4,keyasint,omitempty"` // Seq of the newest [Batch] of tasks received
	Delay   time.Duration `cbor:"5,keyasint,omitempty"` // time since the newest batch of tasks arrived
	Bundles []Bundle      `cbor:"6,keyasint,omitempty"` // the oldest unacknowledged groups of task results, as many as fit
	Now     time.Duration `cbor:"7,keyasint,omitempty"` // the sender's monotonic clock when it sent the report; 0 if unknown

	// Exited counts the tasks that have exited with status 0, but are in no reported bundle yet, because a scheduler's
	// signal may have ended them. Their workers are free.
	Exited uint32 `cbor:"8,keyasint,omitempty"`
}

// Kind implements [Message].
func (*TaskReport) Kind() Kind { return KindTaskReport }

// Validate implements [Message].
func (r *TaskReport) Validate() error {
	if r.Term == 0 || r.Life == 0 || len(r.Bundles) > MaxBundles {
		return invalidf("task report is out of range: assignment generation %d, restart counter %d, %d result groups", r.Term, r.Life, len(r.Bundles))
	}

	ended := 0
	texts := 0
	for i := range r.Bundles {
		b := &r.Bundles[i]
		if err := b.Validate(); err != nil {
			return err
		}
		if b.Worker != nil {
			return invalidf("task report has the results of a worker")
		}
		if i > 0 && b.Seq != r.Bundles[i-1].Seq+1 {
			return invalidf("group %d of task results cannot follow group %d", b.Seq, r.Bundles[i-1].Seq)
		}
		ended = ended + len(b.Ended)
		texts = texts + b.texts()
	}

	if ended > MaxEndedAll || texts > maxEndedTexts {
		return invalidf("task report is too large: %d tasks, %d bytes of text", ended, texts)
	}
	return firstError(checkTime("delay", r.Delay), checkClock(r.Now))
}

// Fits returns how many groups of task results from the start of list fit in one report.
func (*TaskReport) Fits(list []Bundle) int {
	ended := 0
	texts := 0
	for i := range list {
		ended = ended + len(list[i].Ended)
		texts = texts + list[i].texts()
		if i == MaxBundles || ended > MaxEndedAll || texts > maxEndedTexts {
			return i
		}
	}
	return len(list)
}
