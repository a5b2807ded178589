package sweep

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// RefusalName is the name of a marker file among a task's own inputs. It means that the task must not run,
// because its inputs are no longer available in their original state. The file contains the reason with
// which the task fails.
const RefusalName = ".zorilla-refusal"

// KeptDir is a directory beside those of the tasks in a batch's file set. It has a further copy of each input that
// several tasks have, in a subdirectory whose name changes with the input. A pilot keeps these copies for later batches.
// The name sorts after the tasks' indices, so a download writes them last.
const KeptDir = "kept"

// RefusalStatus is the exit status of a task refused through [RefusalName]. It equals the status of a run
// with missing results.
const RefusalStatus = 3

// Spec describes a sweep to its primary.
type Spec struct {
	Tasks    int          // number of tasks in the sweep's [Table]
	Run      []wire.Range // tasks to run, in ascending order; nil means all, and empty means none
	Inputs   bool         // tasks have their own input files; see [InputRequest]
	Retries  int          // how often a task is restarted after its program failed
	MaxFails int          // number of failed tasks that stops the sweep; 0 means no limit

	Walltime    time.Duration // time limit of each task; 0 means none
	Checkpoints bool          // a task that is stopped can continue from its checkpoint
	NextMemory  bool          // a later job repeats the tasks that run out of memory; see [wire.Exit.Deferred]

	// Cancelled lists the tasks that the user has cancelled so far, in ascending order. Nodes that have worked for an
	// earlier launcher may still have them.
	Cancelled []wire.Range

	// Proven is set if the command is known to work, so that the sweep never stops because all its tasks fail.
	Proven bool
	// Expected is the initial value for [Hosts.Expect].
	Expected time.Duration

	// OwnSites is the initial value for [Guests.SetOwnSites].
	OwnSites bool
	// AwaitRecord makes nodes keep their copy of a result until the launcher has it on its disk,
	// see [Dispatcher.Recorded].
	AwaitRecord bool
	// Earlier names the sites that worked for the previous launcher. A new launcher waits for their
	// reports before it assigns tasks.
	Earlier []string

	// OnlyCollects makes the roll call last for ever, so that no task is assigned.
	OnlyCollects bool

	// Assigned lists the tasks that the launcher had given to pilots when it last appointed this manager.
	Assigned []wire.Range

	// Manager is set if the primary stands in for a launcher. Such a node runs only the tasks in Run and those that it
	// borrows or its pilots already have, and does not collect results.
	Manager bool
	// SucceedsHub is set on a manager that is not the first of its site.
	SucceedsHub bool
	// Partners are the sites with which a manager exchanges tasks; see [Loans].
	Partners []wire.Partner
	// Beat is the heartbeat interval of a sweep that has managers.
	Beat time.Duration
}

// maxRetries bounds how often a task is started again because its program failed.
const maxRetries = 1000

// Validate returns an error for the first field that is out of range.
func (s *Spec) Validate() error {
	if s.Tasks < 1 || s.Tasks > wire.MaxTasks {
		return fmt.Errorf("invalid number of tasks %d: want 1 to %d", s.Tasks, wire.MaxTasks)
	}
	if s.Retries < 0 || s.Retries > maxRetries || s.MaxFails < 0 {
		return fmt.Errorf("the sweep's retries (%d) or failure limit (%d) is out of range", s.Retries, s.MaxFails)
	}

	if len(s.Run) == 0 {
		return nil
	}
	if err := wire.CheckRanges(s.Run); err != nil {
		return err
	}
	if last := s.Run[len(s.Run)-1]; int(last.First+last.Count) > s.Tasks {
		return fmt.Errorf("a sweep of %d tasks has no task with index %d", s.Tasks, last.First+last.Count-1)
	}
	return nil
}
