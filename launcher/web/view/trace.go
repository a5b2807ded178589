package view

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
)

// traceBuckets is the number of samples of each counter in a trace.
const traceBuckets = 2000

// A traceEvent is an event of the Trace Event Format, which Perfetto and chrome://tracing open. See
// https://perfetto.dev/docs/getting-started/other-formats.
type traceEvent struct {
	Name     string         `json:"name"`
	Phase    string         `json:"ph"`
	Category string         `json:"cat,omitempty"`
	Process  int            `json:"pid"`
	Thread   int            `json:"tid"`
	Time     int64          `json:"ts"` // microseconds
	Duration *int64         `json:"dur,omitempty"`
	Scope    string         `json:"s,omitempty"`
	Args     map[string]any `json:"args,omitempty"`
}

func microseconds(seconds float64) int64 { return int64(math.Round(seconds * 1e6)) }

// WriteTrace writes the whole run in the Trace Event Format. Each host is a process, with a thread for each of
// its lanes of tasks. The first process has the incidents, the queue waits and the number of workers.
func (r *Run) WriteTrace(w io.Writer) error {
	out := bufio.NewWriterSize(w, 256<<10) // it retains the first write error for Flush
	encoder := json.NewEncoder(out)
	separator := `{"displayTimeUnit":"ms","traceEvents":[` + "\n"
	var failure error
	write := func(e traceEvent) {
		_, _ = out.WriteString(separator)
		separator = ","
		if err := encoder.Encode(e); err != nil {
			failure = err
		}
	}
	name := func(kind string, process, thread int, name string) {
		write(traceEvent{Name: kind, Phase: "M", Process: process, Thread: thread, Args: map[string]any{"name": name}})
	}

	const runProcess = 1
	line := r.Timeline(Window{Buckets: traceBuckets, Bars: len(r.table.rows)})
	name("process_name", runProcess, 0, "run "+r.info.Header.Run)
	for _, series := range line.Series {
		for i, value := range series.Values {
			if i > 0 && value == series.Values[i-1] {
				continue
			}
			at := microseconds(line.End * float64(i) / traceBuckets)
			write(traceEvent{Name: "workers", Phase: "C", Process: runProcess, Time: at, Args: map[string]any{seriesName(series): value}})
		}
	}

	for _, mark := range r.history.marks {
		args := map[string]any{"site": mark.Site, "host": mark.Host, "reason": mark.Text}
		write(traceEvent{Name: string(mark.Kind), Phase: "i", Scope: "p", Process: runProcess, Time: microseconds(mark.At), Args: args})
	}

	thread := runProcess // threads and processes share one range of numbers, as in Linux
	queues := make(map[string]int)
	for _, wait := range r.history.waits {
		if queues[wait.Site] == 0 {
			thread++
			queues[wait.Site] = thread
			name("thread_name", runProcess, thread, "queue of "+wait.Site)
		}
		write(traceEvent{
			Name:     "queued",
			Phase:    "X",
			Process:  runProcess,
			Thread:   queues[wait.Site],
			Time:     microseconds(wait.From),
			Duration: new(microseconds(min(wait.To, line.End) - wait.From)),
			Args:     map[string]any{"reason": wait.Reason},
		})
	}

	firstThread := thread + 1
	processes := make([]int, len(line.Lanes)) // a host has the number of its first lane
	for i, place := range line.Lanes {
		processes[i] = firstThread + i
		if i > 0 && place == line.Lanes[i-1] {
			processes[i] = processes[i-1]
		} else {
			name("process_name", processes[i], 0, place.Site+": "+place.Host)
		}
		name("thread_name", processes[i], firstThread+i, fmt.Sprint("slot ", firstThread+i-processes[i]))
	}

	for _, bar := range line.Bars {
		write(traceEvent{
			Name:     r.taskName(bar.Task),
			Phase:    "X",
			Category: bar.State,
			Process:  processes[bar.Lane],
			Thread:   firstThread + bar.Lane,
			Time:     microseconds(max(0, bar.Start)),
			Duration: new(microseconds(bar.Seconds)),
			Args:     r.traceArgs(r.rowAt(r.table.index(bar.Task))),
		})
	}

	_, _ = out.WriteString("]}\n")
	if failure != nil {
		return failure
	}
	return out.Flush()
}

func seriesName(s Series) string {
	if s.Site == "" {
		return "other sites"
	}
	return s.Site
}

func (r *Run) traceArgs(task Task) map[string]any {
	args := map[string]any{"exit": task.Exit, "cpu_s": task.CPU, "memory": task.Memory}
	for i, p := range r.table.params {
		args["param."+p.name] = task.Params[i]
	}
	if task.Result != "" {
		args["result"] = task.Result
	}
	if task.Error != "" {
		args["error"] = task.Error
	}
	return args
}
