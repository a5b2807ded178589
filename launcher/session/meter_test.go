package session

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func TestMeterCountsWorkerThatEndedDuringSleep(t *testing.T) {
	var m Meter
	pilot := wire.Peer{Site: "lab"}
	began := time.Now()
	woke := began.Add(8 * time.Hour)
	m.Worker(began, core.WorkerChanged{Change: job.Running, Peer: pilot}, 2)
	m.Worker(woke, core.WorkerChanged{Change: job.Exited, Peer: pilot, Result: wire.Result{Took: time.Minute}}, 2)

	if _, used := m.Read(woke); used["lab"] != 120 {
		t.Errorf("got %v core-seconds, want 120", used["lab"])
	}
}

// The worker of a sweep reports no run time. The launcher has seen it for one minute.
func TestMeterCountsTasksThatRanDuringSuspension(t *testing.T) {
	for took, want := range map[time.Duration]float64{time.Second: 120, 5 * time.Minute: 1200} {
		var m Meter
		pilot := wire.Peer{Site: "lab"}
		began := time.Now()
		ended := began.Add(time.Minute)
		m.Worker(began, core.WorkerChanged{Change: job.Running, Peer: pilot}, 2)
		m.Worker(ended, core.WorkerChanged{Change: job.Lost, Peer: pilot}, 2)
		m.Tasks("lab", []wire.TaskEnd{{Took: took}, {Took: took}})

		if _, used := m.Read(ended); used["lab"] != want {
			t.Errorf("two tasks of %v: got %v core-seconds, want %v", took, used["lab"], want)
		}
	}
}
