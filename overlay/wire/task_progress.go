package wire

import "time"

// MaxTail is the maximum number of output bytes in a [Tail].
const MaxTail = 64 << 10

// Kinds of the messages about running tasks.
const (
	KindRunningTasksWanted Kind = 0xa1
	KindRunningTasks       Kind = 0xa2
)

// RunningTasksWanted asks a pilot for its [RunningTasks]. Only the launcher of the sweep gets an answer.
type RunningTasksWanted struct {
	Job JobID `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*RunningTasksWanted) Kind() Kind { return KindRunningTasksWanted }

// Validate implements [Message].
func (*RunningTasksWanted) Validate() error { return nil }

// RunningTasks lists the tasks of a sweep whose programs are running on a pilot.
type RunningTasks struct {
	Job   JobID         `cbor:"2,keyasint"`
	Tasks []RunningTask `cbor:"1,keyasint,omitempty"`
}

// A RunningTask is an attempt of a task whose program is running.
type RunningTask struct {
	_       struct{} `cbor:",toarray"`
	Index   uint32
	Attempt uint32
	Elapsed time.Duration // time since the program started; the clocks of two hosts may differ
}

// Kind implements [Message].
func (*RunningTasks) Kind() Kind { return KindRunningTasks }

// Validate implements [Message].
func (r *RunningTasks) Validate() error {
	if len(r.Tasks) > MaxSlots {
		return invalidf("too many running tasks: %d", len(r.Tasks))
	}
	for _, t := range r.Tasks {
		if t.Index >= MaxTasks || t.Attempt == 0 {
			return invalidf("attempt %d of task %d is out of range", t.Attempt, t.Index)
		}
		if err := checkTime("run time of a task", t.Elapsed); err != nil {
			return err
		}
	}
	return nil
}

// TailWanted is the request on a [StreamTail]. It names one output stream of one attempt of a task.
type TailWanted struct {
	Job     JobID  `cbor:"1,keyasint"`
	Index   uint32 `cbor:"2,keyasint,omitempty"`
	Attempt uint32 `cbor:"3,keyasint"`
	Stderr  bool   `cbor:"4,keyasint,omitempty"` // standard error instead of standard output
}

// Tail is the reply on a [StreamTail]. All fields are empty if the attempt is not running.
type Tail struct {
	Running bool   `cbor:"1,keyasint,omitempty"`
	Size    int64  `cbor:"2,keyasint,omitempty"` // bytes that the task has written so far
	Data    []byte `cbor:"3,keyasint,omitempty"` // the last of those bytes; empty if the pilot could not store or read them
}

// Validate reports the first field that is out of its limits.
func (t *Tail) Validate() error {
	if int64(len(t.Data)) > min(t.Size, MaxTail) || (!t.Running && t.Size != 0) {
		return invalidf("end of a task's output is inconsistent: %d of %d bytes", len(t.Data), t.Size)
	}
	return nil
}
