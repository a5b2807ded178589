package executor

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestOtherLauncherCannotWatchTasks(t *testing.T) {
	peer := hostile.NewLauncher(t)
	id := wire.JobID{1}
	x := &Executor{tasks: map[wire.JobID]*tasks{id: {}}}
	x.Agent = agent.New(system.Real{}, nil, nil)
	go x.Agent.Run(t.Context(), peer.Victim, agent.Member(system.Real{}, peer.Identity))
	t.Cleanup(func() { <-x.Agent.Done() })

	if x.tasksFor(t.Context(), id, peer.ID) != nil {
		t.Error("a launcher can watch the tasks of a job that is not its own")
	}
}
