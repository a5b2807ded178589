package job

// Change is a state change of an attempt, as reported to the job's user.
type Change uint8

// The changes, in the order in which an attempt goes through them. Exited is
// followed by Done once everything is collected; Lost, Failed and Stopped are final.
const (
	Granted   Change = iota + 1 // it has slots
	Staging                     // its input files are being fetched
	Running                     // its process runs
	Exited                      // its process has ended; its outputs are being collected
	HeldByHub                   // a hub holds its results because its pilot had to leave; before or after Exited
	Done                        // final: its outputs are collected, and it is the attempt that counts
	Failed                      // final: the program failed and is retried
	Lost                        // final: its node or pilot was lost, or it did not start; the policy decides what follows
	Stopped                     // final: the job no longer needs it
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
