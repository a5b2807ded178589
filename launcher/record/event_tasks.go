package record

import "time"

// SweepStarted is the part of [RunStarted] about a sweep.
type SweepStarted struct {
	Tasks int    `json:"tasks"`           // number of tasks in the whole sweep
	First string `json:"first"`           // command of the first task that runs, for display
	Done  int    `json:"done,omitempty"`  // tasks completed by the earlier run that this one continues
	Again string `json:"again,omitempty"` // name of that earlier run

	Resumed bool `json:"resumed,omitempty"` // the same run continues under a new launcher
}

// TasksEnded reports tasks of a sweep whose results have been delivered to the launcher. It covers the
// tasks that arrived together from one host.
type TasksEnded struct {
	Site  string      `json:"site"`
	Host  string      `json:"host"`
	Tasks []TaskEnded `json:"tasks"`
	Away  int         `json:"away,omitempty"` // number of further tasks whose results remain on a host
}

// EventType implements [EventData].
func (TasksEnded) EventType() string { return "tasks" }

// TaskEnded describes how one task ended.
type TaskEnded struct {
	Task    int     `json:"task"` // its number
	Exit    int     `json:"exit"`
	Seconds float64 `json:"seconds"`
	Result  string  `json:"result,omitempty"` // the last line that it printed
	Reason  string  `json:"reason,omitempty"` // why it failed: the last line of its stderr, or the cause of its termination

	FromStderr bool `json:"from_stderr,omitempty"` // Reason is the last line of the task's standard error
}

// TasksAgain reports tasks that had ended and will run again, for example because they are retried or
// because all tasks fail on their host.
type TasksAgain struct {
	Site   string `json:"site,omitempty"`
	Host   string `json:"host,omitempty"`
	Tasks  int    `json:"tasks"`            // number of tasks
	Done   int    `json:"done,omitempty"`   // how many of them [TasksEnded] had reported as done
	Failed int    `json:"failed,omitempty"` // how many of them it had reported as failed
	Reason string `json:"reason"`
}

// EventType implements [EventData].
func (TasksAgain) EventType() string { return "tasks_again" }

// FilesChanged reports which files of a sweep's tasks differ from those of the earlier run that this run
// continues.
type FilesChanged struct {
	Since string   `json:"since"` // name of the earlier run
	Count int      `json:"count"` // number of added, changed or removed files
	Files []string `json:"files"` // the first few of those files
}

// EventType implements [EventData].
func (FilesChanged) EventType() string { return "changed" }

// TasksStatus is the progress of a sweep.
type TasksStatus struct {
	Tasks  int `json:"tasks"`
	Done   int `json:"done"`
	Failed int `json:"failed"`
	Away   int `json:"away,omitempty"` // see [TasksEnded]

	// Left is the estimated remaining time in seconds, at the rate so far. 0 means unknown.
	Left float64 `json:"left_s,omitempty"`
}

// tasksTally counts the tasks of a sweep.
type tasksTally struct {
	SweepStarted
	done, failed, away int
	ended              int       // tasks that ended in this run
	first              time.Time // when the first worker started running
	last               time.Time // when tasks last ended
	busy               float64   // total run time of the tasks in seconds
}

func (t *tasksTally) add(at time.Time, d TasksEnded) {
	for _, task := range d.Tasks {
		if task.Exit == 0 {
			t.done++
		} else {
			t.failed++
		}
		t.busy += task.Seconds
	}
	t.ended, t.away = t.ended+len(d.Tasks), t.away+d.Away
	t.last = at
}

func (t *tasksTally) again(d TasksAgain) {
	t.done, t.failed, t.ended = t.done-d.Done, t.failed-d.Failed, t.ended-d.Done-d.Failed
}

// status returns the progress of the sweep.
func (t *tasksTally) status() *TasksStatus {
	s := &TasksStatus{Tasks: t.Tasks, Done: t.Done + t.done, Failed: t.failed, Away: t.away}
	if left := s.Tasks - s.Done - s.Failed; left > 0 && t.ended > 0 && !t.first.IsZero() {
		s.Left = t.last.Sub(t.first).Seconds() / float64(t.ended) * float64(left)
	}
	return s
}
