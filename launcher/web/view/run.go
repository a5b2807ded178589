package view

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Timeouts for requests to a launcher.
const (
	listTimeout   = 500 * time.Millisecond // for the running tasks, which every update asks for
	outputTimeout = 2 * time.Second        // for a task's output
)

// A Run is the state of one run in memory. It moves on to each newer run of the same sweep.
// Its views show the state as of the last [Run.Update]. It is not
// safe for concurrent use.
type Run struct {
	*source // the run that is shown
	finder  *sweepFinder
	sweep   record.Sweep
	hasOut  bool // the output directory still has the results of this sweep

	tail     *record.Tail
	complete bool    // all recorded events have been read
	now      float64 // end of the run's timeline

	started  record.RunStarted
	history  history
	table    *table
	tableErr error // why the sweep's tasks could not be listed
	packed   *results.Packed
	lastLive Detail // the running task whose output was fetched last

	earlierUsage record.UsageBySite // of the tasks that the events lack

	hasUnusualPace bool // the running tasks contradict the estimate of the remaining time

	// The record lacks the tasks of an earlier run, and those whose events were lost. They are read from
	// the saved rows.
	lacksEarlier bool           // tasks were done or skipped before the newest launcher started, and the saved rows have not been read
	lacksColumns bool           // zorilla extract has changed the saved rows since they were read
	repaired     record.Stamp   // state of a damaged record when the saved rows were last read
	marked       *results.Stamp // of the state of the tasks when it was last read for the marks of outdated results
}

// Open returns a run of which no event has been read. The error matches [record.ErrNoRun] if the run does
// not exist.
func Open(state *record.State, name string) (*Run, error) {
	s, err := openSource(state, name)
	if err != nil {
		return nil, err
	}
	r := &Run{finder: newSweepFinder(s), sweep: record.Sweep{Runs: []record.RunInfo{s.info}}}
	r.reset(s)
	return r, nil
}

func (r *Run) reset(s *source) {
	*r = Run{
		source: s,
		finder: r.finder,
		sweep:  r.sweep,
		hasOut: r.hasOut,
		tail:   s.info.Tail(),
		table:  newTable(new(tasks.Sweep)),
		packed: results.NewPacked(s.info.Out),

		earlierUsage: make(record.UsageBySite),
	}
}

// Info returns the run's state directory, header and status.
func (r *Run) Info() record.RunInfo { return r.info }

// Update reads the events that were recorded since the last call, and asks the launcher which tasks are running.
// A budget other than zero limits the time for reading. If it ends first, [Overview.Loading] reports that, and the
// next call continues.
func (r *Run) Update(ctx context.Context, budget time.Duration) error {
	began := time.Now()
	sweep, newest, err := r.finder.find(ctx)
	if err != nil {
		return err
	}
	r.sweep = sweep
	r.hasOut = sweep.HasOut()
	if newest != r.source {
		r.reset(newest)
	}

	if r.tableErr != nil && r.live() { // the launcher may not have saved its list of tasks yet
		r.reset(r.source)
	}

	// Ask before reading the events, so that a task that ends in between is in at least one of the two.
	running, known := r.askRunning(ctx)
	for more := true; more; {
		var err error
		more, err = r.tail.Read(r.add)
		if errors.Is(err, record.ErrTruncated) {
			r.reset(r.source)
			more = true
		} else if err != nil {
			return err
		}
		r.complete = !more
		if err := ctx.Err(); err != nil {
			return err
		}
		if budget > 0 && time.Since(began) > budget {
			break
		}
	}

	r.now = r.history.last
	if r.complete && r.info.Running {
		r.now = max(r.now, r.since(time.Now()))
	}

	if r.complete && r.hasOut {
		r.readMissingTasks()
	}
	if r.complete && !r.info.Running {
		r.history.closeAll()
		r.table.stopRunning(r.history.last)
	}

	r.table.knowsRunning = known
	progress := r.info.Status.Sweep
	r.hasUnusualPace = known && progress != nil && !progress.HasUsualPace(running, time.Now())
	if known || !r.live() {
		r.setRunning(running)
	}
	return nil
}

// askRunning returns the running tasks of a sweep, and reports whether its launcher has listed them.
func (r *Run) askRunning(ctx context.Context) (_ []control.RunningTask, known bool) {
	if !r.live() || r.info.Status.Sweep == nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := r.launcher.RunningTasks(ctx)
	return list, err == nil
}

func (r *Run) isSweep() bool { return r.started.Sweep != nil }

// since returns the seconds from the start of the run to t.
func (r *Run) since(t time.Time) float64 { return t.Sub(r.info.Time).Seconds() }

func (r *Run) add(e record.Event) {
	at := r.since(e.Time)
	r.history.add(at, e.Data)

	switch d := e.Data.(type) {
	case record.RunStarted:
		r.start(d)
	case record.WorkerChanged:
		if !r.isSweep() {
			r.addWorker(at, d)
		}
	case record.TasksEnded:
		for i := range d.Tasks {
			r.addTask(at, Place{d.Site, d.Host}, &d.Tasks[i])
		}
	case record.TasksExtracted:
		r.lacksColumns = true
	case record.TasksCancelled:
		for _, number := range d.Numbers {
			r.cancel(r.table.index(number), d.Dropped)
		}
	case record.TasksRequeued:
		for i := range d.Attempts {
			r.addTask(at, Place{d.Site, d.Host}, &d.Attempts[i])
		}
		for _, number := range d.Numbers {
			r.discard(r.table.index(number))
		}
	}
}

// addTask records an attempt of a task that was reported at the given time.
func (r *Run) addTask(at float64, place Place, t *record.TaskEnded) {
	const longest = 1e9 // seconds; a damaged record must not produce infinite figures
	seconds := min(t.Seconds, longest)
	start := at - seconds
	if t.Started != 0 {
		start = t.Started - float64(r.info.Time.UnixMicro())/1e6
	}
	one := row{
		state:   stateOfTask(t.Exit, t.Stopped()),
		exit:    int16(t.Exit),
		place:   r.table.places.id(place),
		start:   min(max(0, start), at), // the pilot may lie
		seconds: float32(seconds),
		cpu:     float32(min(t.CPU, longest)),
		memory:  t.Memory,
		result:  t.Result,
	}
	r.table.set(r.table.index(t.Task), one, format.WithHints(t.Reason, t.Hints))
	r.history.taskEnded(place, one.start+seconds)
}

// discard makes a task wait again. The time of its attempt stays on the timeline.
func (r *Run) discard(index int) {
	if index < 0 {
		return
	}
	if one := &r.table.rows[index]; one.state.ended() && one.started() {
		attempt := span{site: r.table.places.values[one.place].Site, from: one.start, to: one.start + float64(one.seconds)}
		r.history.wasted = append(r.history.wasted, attempt)
		r.table.retries[index]++
	}
	r.table.set(index, row{}, "")
}

// cancel shows a task as cancelled, or hides it if it is dropped.
func (r *Run) cancel(index int, isDropped bool) {
	one := row{state: cancelled, start: math.NaN()}
	if isDropped {
		one.state = dropped
	}
	r.table.set(index, one, "")
}

// start handles the first event of a launcher. A run has several if it was taken over.
func (r *Run) start(d record.RunStarted) {
	r.started = d

	switch {
	case len(r.table.rows) > 0: // the new launcher runs the failed tasks again
		for i := range r.table.rows {
			if r.table.rows[i].state != done {
				r.discard(i)
			}
		}
	case d.Sweep != nil:
		var sweep *tasks.Sweep
		sweep, r.tableErr = workload.ReadTasks(r.info)
		if r.tableErr == nil {
			r.table = newTable(sweep)
		}
	case r.info.Name == "":
		ranks := make([]int, min(max(0, d.Workers), maxWorkers))
		for i := range ranks {
			ranks[i] = i
		}
		r.table = newTable(&tasks.Sweep{Numbers: ranks})
	}

	// The number of tasks in the event omits the skipped ones.
	r.lacksEarlier = d.Sweep != nil && (d.Sweep.Done+d.Sweep.Cancelled+d.Sweep.Unselected > 0 || d.Sweep.Tasks < len(r.table.rows))
}

// maxWorkers limits the memory that a damaged record can claim for the table of workers.
const maxWorkers = 1 << 20

// addWorker updates the row of a worker in a run that is not a sweep.
func (r *Run) addWorker(at float64, d record.WorkerChanged) {
	index := r.table.index(d.Rank)
	if index < 0 || d.Attempt < int(r.table.rows[index].attempt) {
		return
	}

	one := r.table.rows[index]
	if d.Attempt > int(one.attempt) {
		one = row{attempt: int32(d.Attempt), start: math.NaN()}
	}
	if d.Site != "" {
		one.place = r.table.places.id(Place{d.Site, d.Host})
	}
	if d.State.Ended() && one.seconds == 0 && !math.IsNaN(one.start) {
		one.seconds = float32(at - one.start)
	}
	if d.Exit != nil {
		one.exit = int16(*d.Exit)
	}
	one.cpu = max(one.cpu, float32(d.CPU))
	one.memory = max(one.memory, d.Memory)

	reason := ""
	switch {
	case d.State == record.WorkerRunning:
		one.state = running
		one.start = at
	case d.State == record.WorkerLost || d.State == record.WorkerStopped:
		one.state = stopped
		reason = format.WithHints(d.Reason, d.Hints)
	case d.State == record.WorkerDone && one.exit == 0 && d.Signal == "":
		one.state = done
	case d.State == record.WorkerDone:
		reason = r.workerError(d)
		one.state = failed
	}
	r.table.set(index, one, reason)
}

// workerError returns why a worker failed: the cause of its termination, or the end of its output.
func (r *Run) workerError(d record.WorkerChanged) string {
	if d.Signal != "" && d.Reason != "" {
		return format.WithHints(d.Reason, d.Hints)
	}
	if d.Signal != "" {
		return "killed by " + d.Signal
	}

	end := func(stream record.Stream) []byte {
		return []byte(r.readOutput(filepath.Join(record.WorkerName(d.Rank), string(stream)), searchedEnd).Text)
	}
	ends := tasks.OutputEnds{Stderr: end(record.Stderr)}
	if d.Reason == "" { // otherwise standard output only shows how far the worker came
		ends.Stdout = end(record.Stdout)
	}
	if line := ends.Cause(); line != "" {
		return line
	}
	return format.WithHints(d.Reason, d.Hints)
}

// setRunning marks the listed tasks of a sweep as running, and the other unfinished tasks as waiting.
func (r *Run) setRunning(list []control.RunningTask) {
	t := r.table
	for _, index := range t.running {
		if t.rows[index].state == running {
			t.set(index, row{}, "")
		}
	}

	t.running = t.running[:0]
	t.busy = make(map[Place]int)
	for _, task := range list {
		index := t.index(task.Task)
		if index < 0 || t.rows[index].state != waiting {
			continue
		}

		one := row{state: running, place: t.places.id(Place{task.Site, task.Host}), start: math.NaN()}
		if !task.Started.IsZero() {
			one.start = r.since(task.Started)
		}
		t.set(index, one, "")
		t.running = append(t.running, index)
		t.busy[Place{task.Site, task.Host}]++
	}
}

// damaged reports whether events may be missing from the record.
func (r *Run) damaged() bool { return r.tail.Damaged > 0 || r.cutOff() }

// cutOff reports whether the record ends in the middle of a line that no launcher will complete.
func (r *Run) cutOff() bool { return r.complete && !r.info.Running && r.tail.Offset < r.tail.Size }

// unknownRun is the run of a task whose saved row names none.
const unknownRun = "unknown"

// readMissingTasks copies the tasks that the events do not describe from the saved rows, with the marks of outdated
// results and the extracted objects.
func (r *Run) readMissingTasks() {
	mayLackEvents := r.damaged() || !r.info.Ended || r.info.Archived
	repair := mayLackEvents && !r.info.Running && r.repaired != r.stamp
	addsRows := r.lacksEarlier || repair
	hasWork := r.hasNewMarks() || r.lacksColumns || addsRows
	if !r.isSweep() || r.tableErr != nil || !hasWork {
		return
	}

	r.lacksEarlier = false
	r.lacksColumns = false
	if repair {
		r.repaired = r.stamp
	}

	saved, err := results.ReadTable(r.info.Out, r.table.sweep)
	if err != nil {
		if addsRows {
			r.history.warn(Warning{At: r.now, Text: fmt.Sprintf("some finished tasks may be listed as waiting: %v", err)})
		}
		return
	}
	defer saved.Close()
	defer r.table.dropEmptyMetrics()

	for i := range r.table.rows {
		from := saved.Row(i)
		if from.State.IsCancelled() {
			r.cancel(i, from.State == tasks.Dropped)
		}
		if from.State == tasks.Skipped && r.table.rows[i].state != done {
			r.table.set(i, row{state: skipped, start: math.NaN()}, "")
		}
		if one := &r.table.rows[i]; one.state == done && r.runOf(one) == from.Run {
			one.changed = r.table.changes.id(from.Outdated)
			r.table.setExtracted(i, from.Extracted)
		}

		isUnselected := r.started.Sweep.Unselected > 0 && from.Run != r.info.Run // a rerun resets the rows that it selects
		takesAnyOutcome := repair || isUnselected
		missing := from.State == tasks.Done || (from.State.Ended() && takesAnyOutcome)
		if !addsRows || !missing || r.table.rows[i].state.ended() {
			continue
		}
		one := row{
			state:   stateOfTask(from.Exit, from.State == tasks.Stopped),
			exit:    int16(from.Exit),
			place:   r.table.places.id(Place{from.Site, from.Host}),
			run:     r.table.runs.id(cmp.Or(from.Run, unknownRun)),
			start:   math.NaN(),
			seconds: float32(from.Seconds),
			cpu:     float32(from.CPU),
			memory:  from.Memory,
			result:  from.Result,
			added:   from.Extracted,
			changed: r.table.changes.id(from.Outdated),
		}
		reason := ""
		if one.state == failed && isUnselected {
			reason = fmt.Sprintf("exit status %d in an earlier run", from.Exit)
		}
		r.table.set(i, one, reason)
		if from.Run != r.info.Run || repair { // otherwise its event is about to follow
			r.earlierUsage.Add(&r.started, from.Site, record.TaskEnded{Exit: from.Exit, Seconds: from.Seconds, Usage: from.Usage})
		}
	}
}

// hasNewMarks reports whether the state of the tasks has changed since the last call, after the end of the run. A rerun with
// nothing to run has no record of its own, and neither has zorilla extract.
func (r *Run) hasNewMarks() bool {
	if r.info.Running || !r.isSweep() {
		return false
	}
	stamp := results.StampOf(r.info.Out)
	if r.marked != nil && *r.marked == stamp {
		return false
	}
	r.marked = &stamp
	return r.started.Sweep.EarlierRun != "" || stamp.IsZero() || r.since(stamp.Modified()) > r.history.last
}

// problems describes the parts of the run's record that could not be read.
func (r *Run) problems() (list []string) {
	if n := r.tail.Damaged; n > 0 {
		list = append(list, fmt.Sprintf("skipped %d damaged %s of the run's record", n, format.Plural(n, "line")))
	}
	if r.cutOff() {
		list = append(list, "the run's record ends in the middle of a line, so its last events are missing")
	}
	if r.tail.Size == 0 && !r.info.Running {
		list = append(list, "the run's record has no events")
	}
	for _, err := range []error{r.info.Err, r.tableErr} {
		if err != nil {
			list = append(list, format.Shortened(err.Error(), maxMessage))
		}
	}
	return list
}

// round returns x with at most four decimals, which keeps the JSON short.
func round(x float64) float64 { return math.Round(x*1e4) / 1e4 }
