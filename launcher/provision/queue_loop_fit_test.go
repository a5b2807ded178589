package provision

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestPilotsFitTheQueue(t *testing.T) {
	sweep := sites.Needs{Workers: 1000, Elastic: true}
	withGPU := sweep
	withMemory := sweep
	short := sweep
	withGPU.GPUs = 1
	withMemory.Memory = 20 << 30
	short.Workers = 12
	exclusive := sweep
	exclusive.Script = &jobscript.Script{}
	exclusive.Script.Exclusive = true
	small := gat.QueueState{Nodes: 2, Slots: 4, NodeCores: 2}
	large := gat.QueueState{Nodes: 5, Slots: 160, NodeCores: 32, NodeGPUs: 2, NodeMemory: 64 << 30}
	for _, c := range []struct {
		name           string
		needs          sites.Needs
		set            int // the site's key "pilots"
		queue          gat.QueueState
		pilots, useful int
	}{
		{"small queue", sweep, 0, small, 2, 0},
		{"large queue", sweep, 0, large, 8, 20},
		{"unknown size", sweep, 0, gat.QueueState{}, 8, 125},
		{"few tasks", short, 0, large, 2, 0},
		{"few GPUs", withGPU, 0, large, 10, 0},
		{"little memory", withMemory, 0, large, 15, 0},
		{"no room", withMemory, 0, gat.QueueState{Nodes: 9, NodeMemory: 1 << 30}, 1, 0},
		{"whole nodes", exclusive, 0, large, 4, 5},
		{"all whole nodes", exclusive, 0, small, 4, 0},
		{"the user's whole nodes", exclusive, 2, large, 2, 0},
		{"the user's number", sweep, 30, small, 30, 0},
	} {
		site := &sites.Site{Pilots: c.set}
		site.Kind.Queue = wire.Slurm
		r := sizePilots(site, sizing{Needs: c.needs, node: largestNode(c.queue), queues: []gat.QueueState{c.queue}})
		if r.Pilots != c.pilots || r.UsefulPilots != c.useful {
			t.Errorf("%s: got %d pilots of %d useful ones, want %d of %d", c.name, r.Pilots, r.UsefulPilots, c.pilots, c.useful)
		}
	}
}

func TestPilotsFitOneOfUnlikeNodes(t *testing.T) {
	queue := gat.QueueState{Name: "mixed", Default: true}
	queue.AddSize(gat.NodeSize{Cores: 8, Memory: 8 << 30})
	queue.AddSize(gat.NodeSize{Cores: 3, Memory: 32 << 30})
	queue.AddSize(gat.NodeSize{Cores: 2, Memory: 4 << 30, GPUs: 4})
	for name, c := range map[string]struct {
		site  sites.Site
		each  sites.Resources
		cores int
	}{
		"no memory":     {cores: 8},
		"little memory": {each: sites.Resources{Memory: 1 << 30}, cores: 8},
		"much memory":   {each: sites.Resources{Memory: 4 << 30}, cores: 3},
		"many cores":    {each: sites.Resources{Cores: 4, Memory: 6 << 30}, cores: 4},
		"key cores":     {site: sites.Site{Cores: 8}, each: sites.Resources{Memory: 4 << 30}, cores: 8},
		"key memory":    {site: sites.Site{Memory: 16 << 30}, cores: 3},
		"key gpus":      {site: sites.Site{GPUs: 4}, each: sites.Resources{GPUs: 1}, cores: 2},
	} {
		c.site.Kind.Queue = wire.Slurm
		choice := queueChoice{request: new(c.site.Request()), chosen: queue}
		pilots, _ := choice.fit(sites.Needs{Workers: 24, Elastic: true, Resources: c.each}, false, pilotShape{})
		if got := pilotResources(&pilots); got.Cores != c.cores || len(queue.SizesFor(got)) == 0 {
			t.Errorf("%s: got %+v, want a pilot of %d cores that fits a node", name, got, c.cores)
		}
	}
}

func TestMaxWaiting(t *testing.T) {
	for _, c := range []struct {
		set  int
		load Workload
		want int
	}{
		{0, Workload{}, -1},
		{0, Workload{OnlySweep: true}, 0},
		{0, Workload{OnlySweep: true, Unplaced: 9}, 2},
		{5, Workload{OnlySweep: true, Unplaced: 9, Waiting: 9}, -1},
		{5, Workload{OnlySweep: true}, 0},
	} {
		r := sites.PilotRequest{Site: &sites.Site{Pilots: c.set}, WorkersEach: 8}
		if got := maxWaiting(&r, c.load); got != c.want {
			t.Errorf("maxWaiting with pilots=%d and %+v = %d, want %d", c.set, c.load, got, c.want)
		}
	}
}

func TestLimitNotice(t *testing.T) {
	r := sites.PilotRequest{Pilots: 8, UsefulPilots: 20}
	var notice limitNotice
	now := time.Unix(1, 0)
	for i, step := range []struct {
		up   int
		want bool
	}{{7, false}, {7, false}, {8, false}, {7, false}, {8, false}, {8, true}, {8, false}, {8, false}} {
		now = now.Add(limitNoticeAfter)
		if got := notice.due(now, atDefaultLimit(&r, record.SiteChanged{Up: step.up})); got != step.want {
			t.Errorf("step %d, with %d pilots: due = %v, want %v", i, step.up, got, step.want)
		}
	}
}

func TestHubHasNoWalltime(t *testing.T) {
	r := (&sites.Site{Walltime: time.Hour, StopBefore: time.Minute}).Request()
	var cfg Config
	hub := cfg.bootRecord(&r, wire.RoleHub)
	pilot := cfg.bootRecord(&r, wire.RolePilot)
	if hub.Walltime != 0 || pilot.Walltime == 0 {
		t.Errorf("the hub has the wall time %v and the pilot %v; want one only for the pilot", hub.Walltime, pilot.Walltime)
	}
}

func TestSchedulerModel(t *testing.T) {
	for _, c := range []struct {
		names []string
		want  string
		ok    bool
	}{
		{nil, "a100", true},
		{[]string{"a100_80gb", "A100"}, "A100", true},
		{[]string{"a1000", "nvidia_a100_80gb"}, "nvidia_a100_80gb", true},
		{[]string{"v100", ""}, "a100", true},
		{[]string{"v100", "a1000"}, "a100", false},
	} {
		if got, ok := schedulerModel(c.names, "a100"); got != c.want || ok != c.ok {
			t.Errorf("schedulerModel(%q, a100) = %q, %v; want %q, %v", c.names, got, ok, c.want, c.ok)
		}
	}
}
