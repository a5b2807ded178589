package sweep

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// RefusalName is a file among the own inputs of a task that must not run, because its inputs cannot
// be had as they were. It has the reason, and the task fails with that.
const RefusalName = ".zorilla-refusal"

// RefusalStatus is the exit status of such a task. It is that of a run with missing results.
const RefusalStatus = 3

// Spec describes a sweep to the primary of its job.
type Spec struct {
	Tasks    int          // in the table
	Run      []wire.Range // those to be run, ascending; nil: all; empty: none
	Inputs   bool         // tasks have files of their own: see [InputRequest]
	Retries  int          // how often a task whose program failed is started again
	MaxFails int          // failed tasks after which no more are started; 0: never

	// AwaitRecord makes nodes keep their copy of a result until the launcher has it on its disk,
	// see [Dispatcher.Recorded].
	AwaitRecord bool
	// Earlier names the sites that have worked for the launcher before this one. The roll call waits for them.
	Earlier []string

	// Manager is set where the primary stands in for a launcher. It runs no tasks but those in Run and those
	// that its pilots have, and leaves the results where they are.
	Manager bool
}

// maxRetries bounds how often a task is started again because its program failed.
const maxRetries = 1000

// Validate reports the first field that is out of its limits.
func (s *Spec) Validate() error {
	if s.Tasks < 1 || s.Tasks > wire.MaxTasks {
		return fmt.Errorf("sweep of %d tasks: want 1 to %d", s.Tasks, wire.MaxTasks)
	}
	if s.Retries < 0 || s.Retries > maxRetries || s.MaxFails < 0 {
		return fmt.Errorf("sweep with %d retries, at most %d failures", s.Retries, s.MaxFails)
	}
	if len(s.Run) == 0 {
		return nil
	}
	if err := wire.CheckRanges(s.Run); err != nil {
		return err
	}
	if last := s.Run[len(s.Run)-1]; int(last.First+last.Count) > s.Tasks {
		return fmt.Errorf("sweep of %d tasks that runs task %d", s.Tasks, last.First+last.Count-1)
	}
	return nil
}
