package sweep

import (
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

func TestResultOfCancelledTask(t *testing.T) {
	stopped := wire.Exit{Reason: wire.ExitKilled, Why: wire.Reason{Code: wire.ReasonTaskCancelled}}
	for name, tt := range map[string]struct {
		end       wire.TaskEnd
		drop      bool
		losesRows bool
		want      tasks.State
	}{
		"succeeded":           {end: wire.TaskEnd{Exit: exitOK}, want: tasks.Done},
		"failed":              {end: wire.TaskEnd{Exit: wire.Exit{Reason: wire.ExitProgram, Code: 1}}, want: tasks.Cancelled},
		"stopped with 0":      {end: wire.TaskEnd{Exit: stopped}, want: tasks.Cancelled},
		"files missing":       {end: wire.TaskEnd{Exit: exitOK, Missing: 1}, want: tasks.Cancelled},
		"dropped":             {end: wire.TaskEnd{Exit: exitOK}, drop: true, want: tasks.Dropped},
		"rows are not synced": {end: wire.TaskEnd{Exit: exitOK}, losesRows: true, want: tasks.Cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSweep(t, newSweep(t))
				var tally record.Tally
				s.recorder.emit = func(d record.EventData) { tally.Add(record.Event{Data: d}) }
				s.recorder.release = func([]core.TasksDone, []bool) {}
				if tt.losesRows {
					s.env.Outputs.StopWaiting()
					write := s.recorder.setRows
					s.recorder.setRows = func(rows map[int]tasks.Row) error {
						s.disk.FailAt(1)
						return write(rows)
					}
				}

				c, err := s.table.cancel(control.CancelRequest{Selector: []string{"10"}, Drop: tt.drop}, nil, func(int) bool { return true })
				must(t, err)
				s.recorder.emit(record.RunStarted{Sweep: &record.SweepStarted{Tasks: 3}})
				s.recorder.emit(c.events[0])
				held := &wire.HeldBundle{Tasks: []uint32{0}}
				if s.HasStored(held) {
					t.Error("the site may delete a result that has not arrived")
				}

				s.deliver("new", tt.end)
				if got := s.table.dir.State(0); got != tt.want || disktest.Read(s.job.Out, "task-10/result") != "new" {
					t.Errorf("the task is %s, want %s with its file", got, tt.want)
				}
				if got := s.HasStored(held); got == tt.losesRows {
					t.Errorf("the site may delete the result: %t", got)
				}
				counts := tally.Status().Sweep
				isExact := counts.Done == s.table.dir.Count(tasks.Done) && counts.Cancelled == s.table.dir.Count(tasks.Cancelled)
				if !isExact || counts.Left() != 2 || counts.Undelivered != 0 {
					t.Errorf("the events count %+v for a task that is %s", counts, tt.want)
				}
			})
		})
	}
}
