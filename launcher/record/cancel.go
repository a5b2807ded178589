package record

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// TasksCancelled reports that the user has cancelled tasks of a sweep, which no "tasks" event reports afterwards, unless
// a cancelled one turns out to have succeeded. In the record of a run it can follow the last event of the launcher.
type TasksCancelled struct {
	Numbers []int `json:"numbers"`           // the numbers of the tasks
	Dropped bool  `json:"dropped,omitempty"` // true if the tasks were also removed from the table and the report

	Done      int `json:"done,omitempty"`      // how many of them had counted as done
	Failed    int `json:"failed,omitempty"`    // how many of them had counted as failed
	Stopped   int `json:"stopped,omitempty"`   // how many of them had counted as stopped
	Cancelled int `json:"cancelled,omitempty"` // how many of them had counted as cancelled
	Skipped   int `json:"skipped,omitempty"`   // how many of them had not counted at all, because the sweep no longer names them
}

// EventType implements [EventData].
func (TasksCancelled) EventType() string { return "tasks_cancelled" }

// Add adds a task that was in the given state. IsCounted reports whether this run's events include its failure or stop.
func (c *TasksCancelled) Add(number int, was tasks.State, isCounted bool) {
	c.Numbers = append(c.Numbers, number)
	switch {
	case was == tasks.Done:
		c.Done++
	case was == tasks.Cancelled:
		c.Cancelled++
	case was == tasks.Skipped:
		c.Skipped++
	case was == tasks.Failed && isCounted:
		c.Failed++
	case was == tasks.Stopped && isCounted:
		c.Stopped++
	}
}

func (t *tasksTally) cancel(d TasksCancelled) {
	t.Done -= d.Done
	t.Failed = max(0, t.Failed-d.Failed)
	t.Stopped = max(0, t.Stopped-d.Stopped)
	if d.Dropped {
		t.Sweep.Tasks -= len(d.Numbers) - d.Skipped
		t.Sweep.Cancelled -= d.Cancelled
	} else {
		t.Sweep.Cancelled += len(d.Numbers)
	}
}

// RecordCancellation adds events to the record of a sweep that has no launcher, and updates the counts in its report.
// Out is the run's output directory.
func (s *State) RecordCancellation(run RunInfo, out *Out, events []TasksCancelled) error {
	if len(events) == 0 {
		return nil
	}

	var lines []byte
	for _, d := range events {
		line, err := EncodeEvent(Event{Time: time.Now(), Run: run.Run, Data: d})
		if err != nil {
			return err
		}
		lines = append(lines, line...)
	}

	out.Root.Remove(RecordPath(run.Run, statusName))
	err := appendLines(out.Root, RecordPath(run.Run, eventsName), lines)
	if !run.Archived {
		err = errors.Join(err, s.appendEvents(run.Run, lines))
	}
	if err != nil {
		return fmt.Errorf("record the cancellation in run %s: %w", run.Run, err)
	}
	return s.updateReport(run.Run, out)
}

// appendEvents adds lines to the events in the state directory of a run.
func (s *State) appendEvents(run string, lines []byte) error {
	dir, err := s.Adopt(run)
	if err != nil {
		return err
	}
	dir.Journal.mu.Lock()
	err = dir.Journal.append(lines)
	dir.Journal.mu.Unlock()
	return errors.Join(err, dir.Close())
}

// appendLines adds lines to a file. It does nothing if the file is missing, as in the record of an early release.
func appendLines(root *os.Root, name string, lines []byte) error {
	info, err := root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !info.Mode().IsRegular() { // a named pipe would block
		return fmt.Errorf("%s is not a regular file", name)
	}

	f, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

// updateReport copies the present counts of a sweep's tasks to its report.json, if the run has written one.
func (s *State) updateReport(run string, out *Out) error {
	report, err := ReadReport(filepath.Join(out.Path, "report.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := s.Run(run)
	isOwnReport := report.Run == run && report.Sweep != nil && info.Status.Sweep != nil
	if err != nil || !isOwnReport {
		return err
	}

	report.Sweep.setCounts(info.Status.Sweep)
	if err := out.WriteReport(report); err != nil {
		return err
	}
	return out.KeepReports(run)
}

func (r *SweepReport) setCounts(s *TasksStatus) {
	r.Tasks = s.Tasks
	r.Done = s.Done
	r.Failed = s.Failed
	r.Stopped = s.Stopped
	r.Cancelled = s.Cancelled
}

// CancelledAdvice returns the hint for a sweep that has cancelled tasks.
func CancelledAdvice(run string) string {
	return fmt.Sprintf("run the cancelled tasks with zorilla rerun %[1]s state=cancelled, or remove them from the table with zorilla cancel --drop %[1]s state=cancelled", run)
}
