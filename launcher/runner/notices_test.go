package runner

import (
	"fmt"
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// An eventList collects the events that a part emits.
type eventList []record.EventData

func (l *eventList) emit(e record.EventData) { *l = append(*l, e) }

// want checks the number of events since its last call.
func (l *eventList) want(t *testing.T, step string, n int) {
	t.Helper()
	if len(*l) != n {
		t.Errorf("%s: got the events %+v, want %d", step, *l, n)
	}
	*l = nil
}

func TestEachWaitForGuestsIsReportedOnce(t *testing.T) {
	var events eventList
	g := &guestNotices{emit: events.emit}
	for _, why := range []error{nil, io.EOF, io.EOF, nil, io.EOF} {
		g.reportWait(why)
	}
	events.want(t, "two waits", 2)
}

func TestLowPriorityIsReportedOncePerSite(t *testing.T) {
	var events eventList
	p := &pilotNotices{emit: events.emit}
	for _, site := range []string{"lab", "lab", "das"} {
		p.borrowed(wire.Peer{Site: site})
	}
	events.want(t, "two sites", 2)
}

func TestNetworkIsReportedOnChange(t *testing.T) {
	var events eventList
	n := &networkNotices{job: &workload.Job{Workers: 2}, manySites: true, emit: events.emit}
	var e core.WorkerChanged
	e.Placement = job.Placement{Network: wire.NetworkHost, Bound: true}

	for _, e.Change = range []job.Change{job.Granted, job.Lost} {
		n.changed(e)
		n.changed(e)
		events.want(t, fmt.Sprint(e.Change), 1)
	}
}

func TestWorkerEventOfAKilledProgram(t *testing.T) {
	var e core.WorkerChanged
	e.Change = job.Done
	e.Peer = wire.Peer{ID: wire.NodeID{1}, Role: wire.RoleHub, Site: "lab", Name: "head"}
	e.Result.Exit = wire.Exit{Reason: wire.ExitProgram, Signal: 9}

	w := workerEvent(e)
	if w.Exit == nil || *w.Exit != 137 || w.Signal != "SIGKILL" {
		t.Errorf("got %+v, want exit status 137 and SIGKILL", w)
	}
	if w.Host != "" || w.Node != "" {
		t.Errorf("got %+v, which names the hub that only held the results", w)
	}
}
