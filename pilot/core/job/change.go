package job

// Change is a state change of an attempt, as reported to the job's user.
type Change uint8

// The changes, in the order in which an attempt goes through them. Exited is
// followed by Done once everything is collected; Lost, Failed and Stopped are final.
const (
	Granted   Change = iota + 1 // the attempt has slots
	Staging                     // the input files are being fetched
	Running                     // the process is running
	Exited                      // the process has ended, and the outputs are being collected
	HeldByHub                   // the results now come from a hub, or from the pilot again; reported before or after Exited
	Done                        // final: the outputs are collected, and this is the attempt that counts
	Failed                      // final: the program failed and is retried
	Lost                        // final: the node or pilot was lost, or the process did not start; the job's failure policy decides whether the worker restarts
	Stopped                     // final: the job no longer needs the attempt
)

func (c Change) String() string {
	switch c {
	case Granted:
		return "granted"
	case Staging:
		return "staging"
	case Running:
		return "running"
	case Exited:
		return "exited"
	case HeldByHub:
		return "kept"
	case Done:
		return "done"
	case Failed:
		return "failed"
	case Lost:
		return "lost"
	case Stopped:
		return "stopped"
	}
	return "invalid"
}

// Final reports whether c is the last change that is reported for an attempt.
func (c Change) Final() bool { return c >= Done }
