package record

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SweepStarted is the part of [RunStarted] that describes a sweep.
type SweepStarted struct {
	Tasks      int    `json:"tasks"`                 // number of tasks in the whole sweep
	First      string `json:"first"`                 // command of the first task that runs, for display
	Done       int    `json:"done,omitempty"`        // number of tasks completed by the earlier run that this run continues
	EarlierRun string `json:"earlier_run,omitempty"` // name of the earlier run that this run continues, if any

	Cancelled  int `json:"cancelled,omitempty"`  // number of tasks that were cancelled earlier, and do not run
	Unselected int `json:"unselected,omitempty"` // number of unfinished tasks that do not run, because the rerun has a selector
	Failed     int `json:"failed,omitempty"`     // how many of the unselected tasks have failed earlier
	Stopped    int `json:"stopped,omitempty"`    // how many of the unselected tasks were stopped earlier

	Resumed bool `json:"resumed,omitempty"` // true if the same run continues under a new launcher

	Kept map[string]TaskTotal `json:"kept,omitempty"` // for each run that has completed some of those tasks, their number in "tasks" and their running time in "seconds"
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

	tasks.Usage

	Result string `json:"result,omitempty"` // the last line that the task printed; shortened unless it is a JSON object
	Reason string `json:"reason,omitempty"` // why the task failed: the last line of its stderr that is not a stack frame, the end of its stdout if stderr is empty, or the cause of its termination

	Hints []string `json:"hints,omitempty"` // advice for the user about Reason

	FromStderr bool `json:"from_stderr,omitempty"` // true if Reason is a line of the task's stderr

	WasCancelled bool `json:"was_cancelled,omitempty"` // true if the task had counted as cancelled, but succeeded before its pilot learned of that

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

// TasksExtracted reports that "zorilla extract" has changed the columns of finished tasks while the sweep was running.
type TasksExtracted struct {
	Tasks int `json:"tasks"` // number of those tasks
}

// EventType implements [EventData].
func (TasksExtracted) EventType() string { return "tasks_extracted" }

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
	Cancelled   int `json:"cancelled,omitempty"`   // number of tasks that the user has cancelled
	Undelivered int `json:"undelivered,omitempty"` // number of tasks whose results were not delivered and remain on a host

	// Selective is true if a selector has left out unfinished tasks. Failed and Stopped then include those of earlier runs.
	Selective bool `json:"selective,omitempty"`

	// Remaining is the estimated remaining time in seconds, at the rate so far. It is 0 if that rate supports no estimate.
	Remaining float64 `json:"remaining_s,omitempty"`
	// Longest is the longest running time of a task that has ended in this run, in seconds.
	Longest float64 `json:"longest_s,omitempty"`

	Results ResultSources `json:"results,omitzero"`

	// Oldest lists up to [MaxOldest] running tasks, the oldest first. Only a running launcher reports them.
	Oldest []RunningTask `json:"oldest,omitempty"`
}

// Left returns the number of tasks that have no outcome.
func (t *TasksStatus) Left() int { return t.Tasks - t.Done - t.Failed - t.Stopped - t.Cancelled }

// MaxOldest limits [TasksStatus].Oldest.
const MaxOldest = 32

// A RunningTask is a task of a sweep that has started and whose end has not been recorded.
type RunningTask struct {
	Task    int       `json:"task"`             // number of the task
	Values  string    `json:"values,omitempty"` // its values, as text for people; set only in [TasksStatus].Oldest
	Site    string    `json:"site"`
	Host    string    `json:"host"`
	Started time.Time `json:"started,omitzero"` // on the launcher's clock
	Ended   bool      `json:"ended,omitempty"`  // the program has exited, and its results are in transit
}

// SetRunning makes the status of a sweep count the running tasks in list instead of its workers. It withdraws an estimate
// that they contradict.
func (s *Status) SetRunning(list []RunningTask, now time.Time) {
	if !s.Sweep.HasUsualPace(list, now) {
		s.Sweep.Remaining = 0
	}

	// The next task already has the slot of one that has exited.
	list = slices.DeleteFunc(slices.Clone(list), func(task RunningTask) bool { return task.Ended })
	atSite := make(map[string]int)
	secondsAtSite := make(map[string]float64)
	for _, task := range list {
		atSite[task.Site]++
		if !task.Started.IsZero() {
			secondsAtSite[task.Site] += max(0, now.Sub(task.Started).Seconds())
		}
	}
	s.Running = len(list)
	for i := range s.Sites {
		s.Sites[i].Running = atSite[s.Sites[i].Site]
		s.CoreTime.Running += secondsAtSite[s.Sites[i].Site] * s.Sites[i].TaskCores
	}
	s.CoreTime.settle()

	byAge := func(a, b RunningTask) int { return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.Task, b.Task)) }
	s.Sweep.Oldest = slices.SortedFunc(slices.Values(list), byAge)[:min(len(list), MaxOldest)]
}

// HasUsualPace reports whether the running tasks support an estimate from the rate so far. That rate says nothing about a
// task that takes much longer than all earlier ones, or about a wait for pilots.
func (t *TasksStatus) HasUsualPace(running []RunningTask, now time.Time) bool {
	const listAge = 2 // seconds; a list may miss shorter tasks
	if len(running) == 0 {
		return t.Longest <= listAge
	}
	isOutlier := func(task RunningTask) bool {
		return !task.Ended && now.Sub(task.Started).Seconds() > 2*t.Longest+listAge
	}
	return !slices.ContainsFunc(running, isOutlier)
}

// tasksTally counts the tasks of a sweep.
type tasksTally struct {
	Sweep SweepStarted

	Done, Failed, Stopped, Undelivered int       // tasks of this run, and the unselected ones
	Ended                              int       // tasks that ended in this run
	First                              time.Time // when the first worker started running
	Last                               time.Time // when tasks last ended
	Busy                               float64   // total run time of the tasks in seconds
	Longest                            float64   // the longest of those times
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
		if task.WasCancelled {
			t.Sweep.Cancelled--
		}
		t.Busy += task.Seconds
		t.Longest = max(t.Longest, task.Seconds)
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

// status returns the progress of the sweep, whose workers can run the given number of tasks at once.
func (t *tasksTally) status(slots int) *TasksStatus {
	s := &TasksStatus{
		Tasks:       t.Sweep.Tasks,
		Done:        t.Sweep.Done + t.Done,
		Failed:      t.Failed,
		Stopped:     t.Stopped,
		Cancelled:   t.Sweep.Cancelled,
		Undelivered: t.Undelivered,
		Selective:   t.Sweep.Unselected > 0,
		Longest:     t.Longest,
	}

	// The first tasks to end are the quickest ones, and the last round lasts as long as its slowest task.
	unselectedWaiting := t.Sweep.Unselected - t.Sweep.Failed - t.Sweep.Stopped
	left := s.Left() - unselectedWaiting
	hasRate := t.Ended >= slots && slots > 0 && !t.First.IsZero()
	if hasRate && left > slots {
		s.Remaining = t.Last.Sub(t.First).Seconds() / float64(t.Ended) * float64(left)
	}
	return s
}
