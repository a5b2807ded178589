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
	m.Worker(0, core.WorkerChanged{Change: job.Running, Peer: pilot}, 2)
	m.Worker(8*time.Hour, core.WorkerChanged{Change: job.Exited, Peer: pilot, Result: wire.Result{Took: time.Minute}}, 2)

	if _, used := m.Read(8 * time.Hour); used["lab"] != 120 {
		t.Errorf("got %v core-seconds, want 120", used["lab"])
	}
}
