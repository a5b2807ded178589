package provision

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestWorkersEach(t *testing.T) {
	sweep := func(change func(*sites.Needs)) sites.Needs {
		needs := sites.Needs{Workers: 1000, Tasks: 1000, Elastic: true}
		change(&needs)
		return needs
	}
	plain := sweep(func(*sites.Needs) {})
	costly := sweep(func(n *sites.Needs) { n.StartBytes = 2 << 30 })
	nodes := func(count, cores int) freeNodes {
		return slices.Repeat(freeNodes{{Cores: cores, Memory: 8 << 30}}, count)
	}
	twoJobs := siteRules{maxJobs: 2}

	for name, c := range map[string]struct {
		needs sites.Needs
		rules siteRules
		free  freeNodes
		want  int
	}{
		"sweep":        {needs: plain, free: nodes(9, 16), want: 1},
		"parallel job": {needs: sites.Needs{Workers: 40}, free: nodes(9, 16), want: 8},
		"many tasks":   {needs: sweep(func(n *sites.Needs) { n.Tasks = 10_000 }), want: 8},
		"short tasks":  {needs: sweep(func(n *sites.Needs) { n.Walltime = 20 * time.Second }), want: 8},
		"max_pilots":   {needs: plain, rules: siteRules{onlyLarge: true}, want: 8},
		"threads":      {needs: plain, rules: siteRules{granted: 2}, want: 2},

		"costly start":            {needs: costly, free: nodes(9, 16), want: 8},
		"costly on fragments":     {needs: costly, free: nodes(9, 3), want: 3},
		"costly on few cores":     {needs: costly, free: nodes(3, 1), want: 8},
		"costly on twelve cores":  {needs: costly, free: nodes(2, 12), want: 6},
		"two jobs":                {needs: plain, rules: twoJobs, free: nodes(9, 16), want: 8},
		"two jobs on full nodes":  {needs: plain, rules: twoJobs, free: freeNodes{}, want: 8},
		"two jobs on fragments":   {needs: plain, rules: twoJobs, free: nodes(2, 7), want: 7},
		"two jobs on single ones": {needs: plain, rules: twoJobs, free: nodes(9, 1), want: 1},
		"fifty jobs":              {needs: plain, rules: siteRules{maxJobs: 50}, free: nodes(9, 16), want: 2},
		"enough jobs":             {needs: plain, rules: siteRules{maxJobs: 64}, free: nodes(9, 16), want: 1},

		"two jobs, scarce memory": {needs: sweep(func(n *sites.Needs) { n.Memory = 3 << 30 }), rules: twoJobs, free: nodes(2, 16), want: 2},
	} {
		site := &sites.Site{}
		site.Kind.Queue = wire.Slurm
		choice := queueChoice{request: new(site.Request()), chosen: gat.QueueState{Nodes: 9, Slots: 144, NodeCores: 16}}
		if got := choice.workersEach(c.needs, c.rules, c.free); got != c.want {
			t.Errorf("%s: a pilot has %d workers, want %d", name, got, c.want)
		}
	}
}
