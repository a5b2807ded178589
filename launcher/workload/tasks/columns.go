package tasks

import (
	"cmp"
	"math"
	"slices"
	"strconv"
)

// columns lists the columns that every tasks.csv has. A column for each sweep parameter is inserted after
// the first. The columns for the keys of JSON results are inserted before the last two.
var columns = []string{"task", "state", "exit", "seconds", "site", "host", "result", "cpu_seconds", "peak_memory", outdatedColumn, runColumn}

// outdatedColumn precedes [runColumn].
const outdatedColumn = "outdated"

// runColumn is the last column. Its name has a prefix, because "run" and "run_id" are common
// names of parameters and keys.
const runColumn = "zorilla_run"

// A State is the outcome of a task.
type State string

// The states of tasks.
const (
	Waiting State = "waiting" // the task has not ended, or its results have not arrived
	Done    State = "done"    // the task exited with status 0
	Failed  State = "failed"
	Stopped State = "stopped" // the task was running when its run was stopped
	Skipped State = "skipped" // the task is not done, and the flags of the latest run do not name it

	Cancelled State = "cancelled" // the user has cancelled the task before it was done
	Dropped   State = "dropped"   // the user has removed the task from tasks.csv and the report

	// Running is never stored. Only a launcher knows it, and shows it in tasks.csv.
	Running State = "running"
)

// StateNames returns the names of all states.
func StateNames() []string {
	names := []string{string(Running)}
	for _, s := range states {
		names = append(names, string(s))
	}
	return names
}

// Ended reports whether a task in state s has an outcome.
func (s State) Ended() bool { return s == Done || s == Failed || s == Stopped }

// Unfinished reports whether a rerun runs a task in state s.
func (s State) Unfinished() bool {
	return !slices.Contains([]State{Done, Skipped, Cancelled, Dropped}, s)
}

// IsCancelled reports whether the user has cancelled or dropped a task in state s.
func (s State) IsCancelled() bool { return s == Cancelled || s == Dropped }

// Shown returns the state that users see for a task with the stored state s, given whether a pilot runs it.
func (s State) Shown(isRunning bool) State {
	if isRunning && s.Unfinished() {
		return Running
	}
	return s
}

// Usage holds the measurements of a task's processes. Each is 0 if unknown. A [Row] embeds it, and so does the event
// for the end of a task, whose JSON has these fields.
type Usage struct {
	CPU    float64 `json:"cpu_s,omitempty"`  // user and system time of the task's processes in seconds; omitted if unknown
	Memory int64   `json:"memory,omitempty"` // peak memory use of all the task's processes in bytes; omitted if unknown
}

// A Row is the outcome of one task. Each field is a column, as is each field of its Usage. The functions in this file
// are the only ones that list them.
type Row struct {
	State   State   `json:"state"`
	Exit    int     `json:"exit"`    // exit status as a shell reports it: 128+n for signal n
	Seconds float64 `json:"seconds"` // run time of the task's program
	Site    string  `json:"site"`
	Host    string  `json:"host"`
	Result  string  `json:"result"` // the last line that the task printed
	Run     string  `json:"run"`    // the ID of the run in which the task ended; empty if unknown

	Usage

	Outdated string `json:"outdated"` // the inputs that have changed since the task was done; empty for a current result

	// Extracted is the JSON object that "zorilla extract" has added to a task that is done. Only its keys are columns.
	Extracted string `json:"extracted"`
}

// appendTo appends the cells of r from the column "state" on, each after a comma. Keyed holds the cells of the
// columns for keys.
func (r *Row) appendTo(b []byte, keyed []string) []byte {
	b = append(append(b, ','), r.State...)
	hasRun := r.State.Ended() || (r.State == Cancelled && r.Run != "")
	if !hasRun {
		b = append(b, ",,"...)
	} else {
		b = strconv.AppendInt(append(b, ','), int64(r.Exit), 10)
		b = strconv.AppendFloat(append(b, ','), r.Seconds, 'f', 3, 64)
	}

	b = append(appendCells(b, fromSite, r.Site, r.Host, r.Result), ',')
	if r.CPU > 0 {
		b = strconv.AppendFloat(b, r.CPU, 'f', -1, 64)
	}
	b = append(b, ',')
	if r.Memory > 0 {
		b = strconv.AppendInt(b, r.Memory, 10)
	}
	b = appendCells(b, fromSite, keyed...)
	return appendCells(b, fromSite, r.Outdated, r.Run)
}

// appendJSON appends the fields of r for its line in the state, each after a comma.
func (r *Row) appendJSON(b []byte) []byte {
	b = appendText(b, `,"state":`, string(cmp.Or(r.State, Waiting)))
	b = appendInt(b, `,"exit":`, int64(r.Exit))
	b = appendSeconds(b, `,"seconds":`, r.Seconds)
	b = appendText(b, `,"site":`, r.Site)
	b = appendText(b, `,"host":`, r.Host)
	b = appendText(b, `,"result":`, r.Result)
	b = appendSeconds(b, `,"cpu_s":`, r.CPU)
	b = appendInt(b, `,"memory":`, r.Memory)
	b = appendText(b, `,"outdated":`, r.Outdated)
	b = appendText(b, `,"extracted":`, r.Extracted)
	return appendText(b, `,"run":`, r.Run)
}

// cutJSON is the inverse of [Row.appendJSON].
func (r *Row) cutJSON(f *fieldCutter) {
	r.State = State(f.text(`,"state":`))
	r.Exit = int(f.integer(`,"exit":`))
	r.Seconds = f.seconds(`,"seconds":`)
	r.Site = f.text(`,"site":`)
	r.Host = f.text(`,"host":`)
	r.Result = f.text(`,"result":`)
	r.CPU = f.seconds(`,"cpu_s":`)
	r.Memory = f.integer(`,"memory":`)
	r.Outdated = f.text(`,"outdated":`)
	r.Extracted = f.text(`,"extracted":`)
	r.Run = f.text(`,"run":`)
}

// The compact form in which [rows] stores the fields of a Row, other than State, Result and Extracted.
type (
	numbers [5]int64
	labels  struct{ site, host, run, outdated string } // text that many rows share, which is stored once
)

// pack returns the compact form of r.
func (r *Row) pack() (numbers, labels) {
	return numbers{int64(r.Exit), toMicros(r.Seconds), toMicros(r.CPU), r.Memory, int64(len(r.Extracted))}, labels{r.Site, r.Host, r.Run, r.Outdated}
}

// unpackRow is the inverse of [Row.pack]. Printed is Extracted followed by Result, or empty if those could not be read.
func unpackRow(state State, n numbers, text labels, printed string) Row {
	split := min(int(n[4]), len(printed))
	return Row{
		State:   state,
		Exit:    int(n[0]),
		Seconds: float64(n[1]) / 1e6,
		Site:    text.site,
		Host:    text.host,
		Result:  printed[split:],
		Usage:   Usage{CPU: float64(n[2]) / 1e6, Memory: n[3]},
		Run:     text.run,

		Outdated:  text.outdated,
		Extracted: printed[:split],
	}
}

// toMicros converts seconds to microseconds. It returns 0 for a time that is negative or absurdly long.
func toMicros(seconds float64) int64 {
	const maxSeconds = 1e9 // up to here, a float64 has room for six decimals
	if seconds > 0 && seconds <= maxSeconds {
		return int64(math.Round(seconds * 1e6))
	}
	return 0
}
