package record

import "time"

// SweepStarted is the part of [RunStarted] about a sweep.
type SweepStarted struct {
	Tasks int    `json:"tasks"`           // of the whole sweep
	First string `json:"first"`           // the command of the first task that runs, for people
	Done  int    `json:"done,omitempty"`  // done by the run before, when this one does the rest
	Again string `json:"again,omitempty"` // that run

	Resumed bool `json:"resumed,omitempty"` // it is that run itself, under a new launcher
}

// TasksEnded tells of tasks of a sweep whose results are home: all that came together from
// one host.
type TasksEnded struct {
	Site  string      `json:"site"`
	Host  string      `json:"host"`
	Tasks []TaskEnded `json:"tasks"`
	Away  int         `json:"away,omitempty"` // others, whose results stay on a host
}

// EventType implements [EventData].
func (TasksEnded) EventType() string { return "tasks" }

// TaskEnded is how one task ended.
type TaskEnded struct {
	Task    int     `json:"task"` // its number
	Exit    int     `json:"exit"`
	Seconds float64 `json:"seconds"`
	Result  string  `json:"result,omitempty"` // the last line that it printed
	Reason  string  `json:"reason,omitempty"` // why it failed: the last line of its standard error, or what ended it
}

// TasksAgain tells of tasks that had ended and run once more all the same, such as those of
// a host on which everything fails, or for which there are retries.
type TasksAgain struct {
	Site   string `json:"site,omitempty"`
	Host   string `json:"host,omitempty"`
	Tasks  int    `json:"tasks"`            // how many
	Done   int    `json:"done,omitempty"`   // of them, [TasksEnded] had told as done
	Failed int    `json:"failed,omitempty"` // and as failed
	Reason string `json:"reason"`
}

// EventType implements [EventData].
func (TasksAgain) EventType() string { return "tasks_again" }

// FilesChanged tells which files the tasks of a sweep have otherwise than in the run whose rest
// this one does.
type FilesChanged struct {
	Since string   `json:"since"` // that run
	Count int      `json:"count"` // of files that are new, or changed, or gone
	Files []string `json:"files"` // the first of them
}

// EventType implements [EventData].
func (FilesChanged) EventType() string { return "changed" }

// TasksStatus is how a sweep does.
type TasksStatus struct {
	Tasks  int `json:"tasks"`
	Done   int `json:"done"`
	Failed int `json:"failed"`
	Away   int `json:"away,omitempty"` // see [TasksEnded]

	// Left is for how long it will go on if it goes on as it did, in seconds; 0: not known yet.
	Left float64 `json:"left_s,omitempty"`
}

// tasksTally counts the tasks of a sweep.
type tasksTally struct {
	SweepStarted
	done, failed, away int
	ended              int       // in this run
	first              time.Time // something ran
	last               time.Time // tasks ended
	busy               float64   // seconds that their programs ran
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

// status returns how the tasks do.
func (t *tasksTally) status() *TasksStatus {
	s := &TasksStatus{Tasks: t.Tasks, Done: t.Done + t.done, Failed: t.failed, Away: t.away}
	if left := s.Tasks - s.Done - s.Failed; left > 0 && t.ended > 0 && !t.first.IsZero() {
		s.Left = t.last.Sub(t.first).Seconds() / float64(t.ended) * float64(left)
	}
	return s
}
