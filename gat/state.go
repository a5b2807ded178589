package gat

// State is the state of a job in its middleware. States are ordered as in a job's usual life. A job may return to a
// lower state when it is released or requeued, but a [Site] never changes a final state.
type State int

// The states of a job, in order.
const (
	Unknown   State = iota // the middleware has no record of the job
	Queued                 // accepted, waiting
	Held                   // accepted, will not start without intervention
	Running                // started
	Done                   // ended with exit status 0, or with an unknown exit status
	Failed                 // ended otherwise
	Cancelled              // ended by request
)

func (s State) String() string {
	switch s {
	case Unknown:
		return "unknown"
	case Queued:
		return "queued"
	case Held:
		return "held"
	case Running:
		return "running"
	case Done:
		return "done"
	case Failed:
		return "failed"
	case Cancelled:
		return "cancelled"
	}
	return "invalid"
}

// Final reports whether a job in this state has ended.
func (s State) Final() bool { return s >= Done }
