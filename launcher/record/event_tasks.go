package record

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SweepStarted is the part of [RunStarted] that describes a sweep.
type SweepStarted struct {
	Tasks      int    `json:"tasks"`                 // number of tasks in the whole sweep
	First      string `json:"first"`                 // command of the first task that runs, for display
	Done       int    `json:"done,omitempty"`        // number of tasks completed by the earlier run that this run continues
	EarlierRun string `json:"earlier_run,omitempty"` // name of the earlier run that this run continues, if any

	Resumed bool `json:"resumed,omitempty"` // true if the same run continues under a new launcher
}

// TasksEnded reports tasks of a sweep whose results have been delivered to the launcher. It covers the
// tasks that arrived together from one host.
type TasksEnded struct {
	Site        string      `json:"site"`                  // the site at which the tasks ran
	Host        string      `json:"host"`                  // the host on which the tasks ran
	Tasks       []TaskEnded `json:"tasks"`                 // one entry for each task
	Undelivered int         `json:"undelivered,omitempty"` // number of further tasks whose results were not delivered and remain on a host
}

// EventType implements [EventData].
func (TasksEnded) EventType() string { return "tasks" }

// TaskEnded describes how one task ended.
type TaskEnded struct {
	Task    int     `json:"task"`              // number of the task
	Exit    int     `json:"exit"`              // exit status; 0 means success
	Seconds float64 `json:"seconds"`           // running time in seconds
	Started float64 `json:"started,omitempty"` // when the task started, in seconds since 1970 on this machine's clock
	CPU     float64 `json:"cpu_s,omitempty"`   // user and system time of the task's processes in seconds; omitted if unknown
	Memory  int64   `json:"memory,omitempty"`  // peak memory use of all the task's processes in bytes; omitted if unknown
	Result  string  `json:"result,omitempty"`  // the last line that the task printed; shortened unless it is a JSON object
	Reason  string  `json:"reason,omitempty"`  // why the task failed: the last line of its stderr, or the cause of its termination

	Hints []string `json:"hints,omitempty"` // advice for the user about Reason

	FromStderr bool `json:"from_stderr,omitempty"` // true if Reason is the last line of the task's stderr

	Signature string `json:"signature,omitempty"` // equal for the tasks of a run that have failed in the same way

	Code wire.ReasonCode `json:"code,omitempty"` // why the pilot ended the task, such as "over-time" or "over-memory"; "job-ended" means that the task is stopped
}

// Stopped reports whether the task was running when its run was stopped. Its Exit is then never 0.
func (t TaskEnded) Stopped() bool { return t.Exit != 0 && t.Code == wire.ReasonJobEnded }

// TasksRequeued reports tasks that had ended and will run again, for example because they are retried or
// because all tasks fail on their host.
type TasksRequeued struct {
	Site    string `json:"site,omitempty"`    // the site at which the tasks had run
	Host    string `json:"host,omitempty"`    // the host on which the tasks had run
	Tasks   int    `json:"tasks"`             // number of tasks that will run again
	Numbers []int  `json:"numbers,omitempty"` // the numbers of those tasks
	Done    int    `json:"done,omitempty"`    // how many of them a "tasks" event had reported as successful
	Failed  int    `json:"failed,omitempty"`  // how many of them a "tasks" event had reported as failed
	Reason  string `json:"reason"`            // why the tasks run again, as a message for people

	Hints []string `json:"hints,omitempty"` // advice for the user about Reason

	NextMemory int64 `json:"next_memory,omitempty"` // if the tasks ran out of memory, the bytes that each gets next

	Attempts []TaskEnded `json:"attempts,omitempty"` // the failed attempts that no "tasks" event has reported, because they are retried
}

// EventType implements [EventData].
func (TasksRequeued) EventType() string { return "tasks_requeued" }

// FilesChanged reports which files of a sweep's tasks differ from those of the earlier run that this run
// continues.
type FilesChanged struct {
	Since string   `json:"since"` // name of the earlier run
	Count int      `json:"count"` // number of added, changed or removed files
	Files []string `json:"files"` // paths of the first few of those files
}

// EventType implements [EventData].
func (FilesChanged) EventType() string { return "changed" }

// TasksStatus is the progress of a sweep.
type TasksStatus struct {
	Tasks       int `json:"tasks"`
	Done        int `json:"done"`
	Failed      int `json:"failed"`
	Stopped     int `json:"stopped,omitempty"`     // number of tasks that were running when the run was stopped
	Undelivered int `json:"undelivered,omitempty"` // number of tasks whose results were not delivered and remain on a host

	// Remaining is the estimated remaining time in seconds, at the rate so far. 0 means unknown.
	Remaining float64 `json:"remaining_s,omitempty"`
}

// tasksTally counts the tasks of a sweep.
type tasksTally struct {
	Sweep SweepStarted

	Done, Failed, Stopped, Undelivered int       // tasks of this run
	Ended                              int       // tasks that ended in this run
	First                              time.Time // when the first worker started running
	Last                               time.Time // when tasks last ended
	Busy                               float64   // total run time of the tasks in seconds
}

func (t *tasksTally) add(at time.Time, d TasksEnded) {
	for _, task := range d.Tasks {
		switch {
		case task.Exit == 0:
			t.Done++
		case task.Stopped():
			t.Stopped++
		default:
			t.Failed++
		}
		t.Busy += task.Seconds
	}

	t.Ended += len(d.Tasks)
	t.Undelivered += d.Undelivered
	t.Last = at
}

func (t *tasksTally) requeue(d TasksRequeued) {
	t.Done -= d.Done
	t.Failed -= d.Failed
	t.Ended -= d.Done + d.Failed
}

// status returns the progress of the sweep.
func (t *tasksTally) status() *TasksStatus {
	s := &TasksStatus{Tasks: t.Sweep.Tasks, Done: t.Sweep.Done + t.Done, Failed: t.Failed, Stopped: t.Stopped, Undelivered: t.Undelivered}

	left := s.Tasks - s.Done - s.Failed - s.Stopped
	hasRate := t.Ended > 0 && !t.First.IsZero()
	if left > 0 && hasRate {
		s.Remaining = t.Last.Sub(t.First).Seconds() / float64(t.Ended) * float64(left)
	}
	return s
}
