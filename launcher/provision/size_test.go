package provision

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

var slurm = gat.Kind{Queue: "slurm"}

func requestFor(site sites.Site, needs sites.Needs) sites.PilotRequest {
	return Requests([]*sites.Site{&site}, needs)[0]
}

func TestQueueSize(t *testing.T) {
	for _, c := range []struct {
		name          string
		site          sites.Site
		needs         sites.Needs
		pilots, cores int
		noted         bool
	}{
		{"one worker", sites.Site{Kind: slurm}, sites.Needs{Workers: 1}, 1, 0, false},
		{"some", sites.Site{Kind: slurm}, sites.Needs{Workers: 5}, 1, 5, true},
		{"many", sites.Site{Kind: slurm}, sites.Needs{Workers: 100}, 13, 8, true},
		{"twenty", sites.Site{Kind: slurm}, sites.Needs{Workers: 20, Elastic: true}, 3, 7, true},
		{"a sweep", sites.Site{Kind: slurm}, sites.Needs{Workers: 5000, Elastic: true}, 8, 8, true},
		{"wide tasks", sites.Site{Kind: slurm}, sites.Needs{Workers: 50, Elastic: true, Cores: 3}, 10, 6, true},
		{"wider than a pilot", sites.Site{Kind: slurm}, sites.Needs{Workers: 2, Cores: 100}, 2, 100, true},
		{"GPUs", sites.Site{Kind: slurm}, sites.Needs{Workers: 3, GPUs: 1}, 3, 1, true},
		{"cores are set", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 40}, 3, 16, true},
		{"cores are set and enough", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 4}, 1, 16, false},
		{"pilots are set", sites.Site{Kind: slurm, Pilots: 2}, sites.Needs{Workers: 40}, 2, 0, false},
		{"whole nodes", sites.Site{Kind: slurm, Exclusive: true}, sites.Needs{Workers: 40}, 0, 0, false},
		{"no queue", sites.Site{}, sites.Needs{Workers: 40}, 0, 0, false},
	} {
		got := requestFor(c.site, c.needs)
		if got.Pilots != c.pilots || got.Cores != c.cores || (got.Note != "") != c.noted {
			t.Errorf("%s: got %d pilots of %d cores with the note %q; want %d of %d, a note: %t", c.name, got.Pilots, got.Cores, got.Note, c.pilots, c.cores, c.noted)
		}
	}
	if got := requestFor(sites.Site{Kind: slurm, File: "sites.toml"}, sites.Needs{Workers: 2, GPUs: 1, Memory: 1}); got.GPUs != 0 || got.Memory != 0 {
		t.Errorf("a site from a file requests GPUs or memory that the file does not name: %+v", got)
	}
	if got := requestFor(sites.Site{Kind: slurm}, sites.Needs{Workers: 4, Memory: 1 << 30}); got.Memory != 4<<30 {
		t.Errorf("a pilot for 4 workers of 1 GiB requests %d bytes", got.Memory)
	}
	if got := requestFor(sites.Site{Kind: slurm}, sites.Needs{Workers: 4, Disk: 1 << 30}); pilotResources(&got).Disk != 4<<30 {
		t.Errorf("a pilot for 4 workers with 1 GiB of scratch space each requests %d bytes", pilotResources(&got).Disk)
	}
}

func TestLocalSize(t *testing.T) {
	here := sites.Site{Kind: gat.Kind{Here: true}}
	for _, c := range []struct {
		needs sites.Needs
		slots int
	}{
		{sites.Needs{Workers: 2}, 2},
		{sites.Needs{Workers: 4}, 4},
		{sites.Needs{Workers: 100}, 16},
		{sites.Needs{Workers: 2, Cores: 2}, 4},
		{sites.Needs{Workers: 9, Cores: 3, Elastic: true}, 3},
		{sites.Needs{Workers: 4, Elastic: true}, 2},
	} {
		got := sizePilots(&here, sizing{Needs: c.needs, sharedCores: 2})
		if got.Slots != c.slots || (got.Note != "") != (c.slots > 2) {
			t.Errorf("%+v: got %d slots with the note %q, want %d", c.needs, got.Slots, got.Note, c.slots)
		}
	}
}

// A cloud waits for unpaid sites and offers them its hub, but only if there are any.
func TestCloudSize(t *testing.T) {
	cloud := &sites.Site{Kind: gat.Kind{MakesHosts: true}, Cloud: sites.Cloud{PublicHub: true}}
	needs := sites.Needs{Workers: 1000, Elastic: true, Cores: 2}
	if got := Requests([]*sites.Site{cloud}, needs)[0]; got.After != 0 || got.PublicPort != 0 || got.Pilots != defaultMaxInstances || got.MaxWorkers != 32 {
		t.Errorf("alone: got %+v", got)
	}
	if got := Requests([]*sites.Site{cloud, {Kind: slurm}}, needs)[0]; got.After != defaultBurstAfter || got.PublicPort == 0 {
		t.Errorf("with a queue: got %+v", got)
	}
}

// Pilots request the resources in a job script's directives, unless the site's configuration sets them.
func TestSizeForScript(t *testing.T) {
	script := jobscript.Read("#SBATCH -p short -A stars --signal=USR1@90", jobscript.Flags{})[0]
	needs := sites.Needs{Workers: 300, Elastic: true, Cores: 2, Memory: 1 << 30, Script: script}
	for want, site := range map[string]sites.Site{
		"32 x 2 cores, 1 GB, 3m0s, [partition short account stars]": {Kind: slurm},
		"3 x 8 cores, 4 GB, 1m0s, [account stars]":                  {Kind: slurm, File: "sites.toml", Pilots: 3, Cores: 8, Queue: "long", StopBefore: time.Minute},
	} {
		r := requestFor(site, needs)
		if got := fmt.Sprintf("%d x %d cores, %d GB, %v, %v", r.Pilots, r.Cores, r.Memory>>30, r.StopBefore, r.Names); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestFitToNodes(t *testing.T) {
	for _, c := range []struct {
		few                 bool
		node, pilots, cores int
	}{{false, 64, 0, 0}, {false, 3, 16, 2}, {true, 0, 0, 0}, {true, 64, 1, 32}, {true, 24, 2, 16}, {true, 4, 8, 4}} {
		r := sites.PilotRequest{AutoSized: true, FewPilots: c.few, Pilots: 4, Cores: 8}
		if pilots, cores, _ := fitToNodes(&r, c.node, 2); pilots != c.pilots || cores != c.cores {
			t.Errorf("%+v: got %d pilots of %d cores", c, pilots, cores)
		}
	}
}

func TestPilotWalltime(t *testing.T) {
	const h, m = time.Hour, time.Minute
	for _, c := range []struct {
		site          sites.Site
		worker, limit time.Duration
		tasks         bool
		want          time.Duration
	}{
		{sites.Site{}, 0, h, false, 0},
		{sites.Site{Walltime: 2 * h}, h, 0, false, 2 * h},
		{sites.Site{StopBefore: 5 * m}, h, 0, false, h + 6*m},
		{sites.Site{}, h, h, false, h},
		{sites.Site{}, 2 * h, h, false, 2 * h},
		{sites.Site{}, h, 24 * h, true, 4*h + m},
	} {
		r := c.site.Request()
		if got := pilotWalltime(&r, c.worker, c.limit, c.tasks); got != c.want {
			t.Errorf("workers of %v in a queue of %v: got %v, want %v", c.worker, c.limit, got, c.want)
		}
	}
}
