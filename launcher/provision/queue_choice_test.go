package provision

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestQueueChoice(t *testing.T) {
	t.Parallel()
	const h = time.Hour
	info := gat.QueueInfo{Queues: []gat.QueueState{
		{Name: "debug", Default: true, MaxWalltime: h, Usable: true, General: true},
		{Name: "week", MaxWalltime: 168 * h, Usable: true, General: true},
		{Name: "down", MaxWalltime: 4 * h, General: true},
		{Name: "gpu", MaxWalltime: 4 * h, NodeGPUs: 2, Usable: true, General: true},
		{Name: "x;reboot", MaxWalltime: 4 * h, Usable: true, General: true},
		{Name: "day", MaxWalltime: 24 * h, NodeCores: 8, NodeMemory: 1 << 30, Usable: true, General: true},
		{Name: "preempt", Usable: true},
	}}
	tests := []struct {
		name string
		job  gat.Resources
		want string
	}{
		{"default fits", gat.Resources{Walltime: h}, ""},
		{"shortest that fits", gat.Resources{Walltime: 2 * h}, "day"},
		{"longer", gat.Resources{Walltime: 71 * h}, "week"},
		{"many cores", gat.Resources{Walltime: 2 * h, Cores: 16}, "week"},
		{"much memory", gat.Resources{Walltime: 2 * h, Memory: 2 << 30}, "week"},
		{"GPU", gat.Resources{Walltime: 2 * h, GPUs: 1}, "gpu"},
		{"only a special queue fits", gat.Resources{Walltime: 200 * h}, ""},
		{"chosen by the user", gat.Resources{Walltime: 2 * h, Queue: "debug"}, ""},
		{"native options", gat.Resources{Walltime: 2 * h, Native: []string{"--qos=high"}}, ""},
	}
	for _, tt := range tests {
		got, ok := AutomaticQueue(info, tt.job)
		if got.Name != tt.want || ok != (tt.want != "") {
			t.Errorf("%s: got queue %q, %v, want %q", tt.name, got.Name, ok, tt.want)
		}
	}
	golden.Check(t, "hint", queueHint("--set", "das", info, gat.Resources{Walltime: 5 * h, Queue: "debug"}))

	limits := queueLimits{info: info, longest: info.Queues[1]}
	golden.Check(t, "session, a special queue fits", limits.explain("das", 200*h))
	limits.info.Queues = info.Queues[:2]
	golden.Check(t, "session, no queue fits", limits.explain("das", 200*h))
}

// A session asks for no particular wall time while a program of unknown duration is running. A long job
// must still get pilots in a queue that fits.
func TestLongJobBesideJobOfUnknownDuration(t *testing.T) {
	t.Parallel()
	choice := choiceFor(&sites.Site{})
	got := choice.forWorkload(choice.request, Workload{Jobs: 2, SoftWalltime: true, Required: 5 * time.Hour}, timeRequest{rounds: 1, flexible: true})
	if got.Queue != "day" || got.Walltime < 5*time.Hour {
		t.Errorf("got %v in queue %q, want at least 5h in queue day", got.Walltime, got.Queue)
	}
}

// choiceFor returns the choice for a cluster whose default queue allows an hour, and whose other queue a day.
func choiceFor(site *sites.Site) *queueChoice {
	info := gat.QueueInfo{Queues: []gat.QueueState{
		{Name: "debug", Default: true, MaxWalltime: time.Hour, Usable: true, General: true},
		{Name: "day", MaxWalltime: 24 * time.Hour, Usable: true, General: true},
	}}
	request := site.Request()
	return newQueueChoice(&request, info, pilotResources(&request), sites.Needs{Workers: 1}, false)
}

func TestChosenAndLongestQueue(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name            string
		site            sites.Site
		chosen, longest string
	}{
		{"default", sites.Site{}, "debug", "day"},
		{"named", sites.Site{Queue: "debug"}, "debug", "debug"},
		{"first of several", sites.Site{Queue: "day,debug"}, "day", "day"},
		{"native flag", sites.Site{Native: []string{"-q", "day"}}, "day", "day"},
		{"unknown", sites.Site{Queue: "other"}, "", ""},
	}
	for _, tt := range tests {
		c := choiceFor(&tt.site)
		if c.chosen.Name != tt.chosen || c.longest().Name != tt.longest {
			t.Errorf("%s: got %q and %q, want %q and %q", tt.name, c.chosen.Name, c.longest().Name, tt.chosen, tt.longest)
		}
	}
}

func TestPilotsForRemainingTasks(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		site  sites.Site
		needs sites.Needs
		want  int
	}{
		{"first run", sites.Site{Pilots: 10, Cores: 4}, sites.Needs{Workers: 1}, 10},
		{"rerun", sites.Site{Pilots: 10, Cores: 4}, sites.Needs{Workers: 5, Remaining: 5}, 2},
		{"large tasks", sites.Site{Pilots: 10, Cores: 4}, sites.Needs{Workers: 5, Resources: sites.Resources{Cores: 3}, Remaining: 5}, 5},
		{"GPU tasks", sites.Site{Pilots: 10, Cores: 4}, sites.Needs{Workers: 5, Resources: sites.Resources{GPUs: 1}, Remaining: 5}, 5},
		{"many tasks", sites.Site{Pilots: 10, Cores: 4}, sites.Needs{Workers: 99, Remaining: 99}, 10},
		{"take-over", sites.Site{}, sites.Needs{Workers: 40, Remaining: 1}, 1},
	}
	for _, tt := range tests {
		r := tt.site.Request()
		tt.needs.Elastic = true
		queueKind{}.size(&r, sizing{Needs: tt.needs})
		if r.Pilots != tt.want {
			t.Errorf("%s: got %d pilots, want %d", tt.name, r.Pilots, tt.want)
		}
	}
}
