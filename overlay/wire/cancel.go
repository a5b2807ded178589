package wire

// Kinds of the messages that cancel tasks of a sweep.
const (
	KindCancelTasks    Kind = 0xbb
	KindTasksCancelled Kind = 0xbc
)

// CancelTasks tells a hub or pilot that the user has cancelled tasks of a sweep. The node stops them if they run, and
// neither starts nor assigns them again. The sweep's primary repeats the message until [TasksCancelled] answers it.
type CancelTasks struct {
	Job   JobID   `cbor:"1,keyasint"`
	Seq   uint32  `cbor:"2,keyasint"` // numbers the sender's messages for this job, from 1
	Tasks TaskSet `cbor:"3,keyasint"`
}

// Kind implements [Message].
func (*CancelTasks) Kind() Kind { return KindCancelTasks }

// Validate implements [Message].
func (c *CancelTasks) Validate() error { return c.Tasks.validate() }

// TasksCancelled confirms one [CancelTasks].
type TasksCancelled struct {
	Job JobID  `cbor:"1,keyasint"`
	Seq uint32 `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*TasksCancelled) Kind() Kind { return KindTasksCancelled }

// Validate implements [Message].
func (*TasksCancelled) Validate() error { return nil }
