package provision

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func sweepOf(r sites.Resources) sites.Needs {
	return sites.Needs{Resources: r, Workers: 10, Elastic: true, MayEnlarge: true}
}

func TestObstaclesToEnlarging(t *testing.T) {
	cluster := &sites.Site{Kind: gat.Kind{Queue: wire.Slurm}}
	cloud := &sites.Site{Kind: gat.Kind{MakesHosts: true}}
	wholeNodes := sweepOf(sites.Resources{})
	wholeNodes.Script = new(jobscript.Script)
	wholeNodes.Script.Exclusive = true
	cfg := Config{Needs: sites.SessionNeeds(sites.Size{}), Idle: time.Minute, Grows: true}

	for name, c := range map[string]struct {
		site *sites.Site
		job  sites.Needs
		want obstacle
	}{
		"host":                 {new(sites.Site), sweepOf(sites.Resources{}), notApplicable},
		"no sweep":             {cluster, sites.Needs{Workers: 10}, notApplicable},
		"larger at a cluster":  {cluster, sweepOf(sites.Resources{Cores: 4, Memory: 1 << 30}), noObstacle},
		"GPUs":                 {cluster, sweepOf(sites.Resources{GPUs: 1}), otherResources},
		"whole nodes":          {cluster, wholeNodes, otherResources},
		"one core at a cloud":  {cloud, sweepOf(sites.Resources{Cores: 1}), noObstacle},
		"two cores at a cloud": {cloud, sweepOf(sites.Resources{Cores: 2}), otherResources},
		"memory at a cloud":    {cloud, sweepOf(sites.Resources{Memory: 1 << 30}), otherResources},
		"disk at a cloud":      {cloud, sweepOf(sites.Resources{Disk: 1 << 30}), otherResources},
	} {
		if got := cfg.obstacleAt(c.site, c.job); got != c.want {
			t.Errorf("%s: got obstacle %d, want %d", name, got, c.want)
		}
	}
}

func TestSizeOfAddedPilots(t *testing.T) {
	site := &sites.Site{Name: "das", Kind: gat.Kind{Queue: wire.Slurm}}
	own := sites.SessionNeeds(sites.Size{Resources: sites.Resources{Cores: 2, Memory: 4 << 30, Disk: 1 << 30}})
	p := &Provisioner{cfg: Config{Needs: own, Idle: time.Minute, Grows: true}, requests: Requests([]*sites.Site{site}, own)}

	for _, c := range []struct{ asked, want sites.Resources }{
		{sites.Resources{Cores: 2}, own.Resources},
		{sites.Resources{Cores: 4, Memory: 8 << 30}, sites.Resources{Cores: 4, Memory: 8 << 30, Disk: 1 << 30}},
	} {
		r := p.RequestsFor(sweepOf(c.asked))[0]
		got := sites.Resources{Cores: r.RequestedCores(), Memory: r.Memory, Disk: r.Disk}
		if got != c.want || r.Count() != 10 {
			t.Errorf("a sweep with %+v gets %d pilots with %+v, want 10 with %+v", c.asked, r.Count(), got, c.want)
		}
	}
}

func TestTakeOverKeepsChosenSize(t *testing.T) {
	for chosen, want := range map[int]int{0: 10, 1: 1, 2: 2} {
		if got := NeedsAfterTakeOver(sites.Size{Workers: chosen}, sweepOf(sites.Resources{})); got.Workers != want {
			t.Errorf("a session for %d workers is taken over with %d, want %d", chosen, got.Workers, want)
		}
	}
}
