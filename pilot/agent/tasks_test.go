//go:build unix

package agent

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestOtherLauncherCannotListTasks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		hub := w.startHub("das")
		pilot := w.startPilot(hub, func(p *testNode) {
			p.ListTasks = func(wire.JobID) []wire.RunningTask {
				t.Error("a launcher can list the tasks of a job that is not its own")
				return nil
			}
		})
		<-time.After(time.Second)

		if err := w.launcher.endpoint.Link(t.Context(), pilot.endpoint.ID()); err != nil {
			t.Fatal(err)
		}
		if err := w.launcher.endpoint.Send(pilot.endpoint.ID(), &wire.RunningTasksWanted{Job: wire.JobID{1}}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
	})
}
