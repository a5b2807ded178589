package sites_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// TestSized asks queues for what a job needs, where nobody has written it.
func TestSized(t *testing.T) {
	t.Parallel()
	slurm := gat.Kind{Queue: "slurm"}
	for _, c := range []struct {
		name          string
		site          sites.Site
		needs         sites.Needs
		pilots, cores int
		told          string
	}{
		{"one worker", sites.Site{Kind: slurm}, sites.Needs{Workers: 1}, 1, 0, ""},
		{"some", sites.Site{Kind: slurm}, sites.Needs{Workers: 5}, 1, 5, "asks slurm for 5 cores; pilots = ..."},
		{"many", sites.Site{Kind: slurm}, sites.Needs{Workers: 100}, 13, 8, "104 cores"},
		{"twenty", sites.Site{Kind: slurm}, sites.Needs{Workers: 20, Elastic: true}, 3, 7, "21 cores"},
		{"a sweep", sites.Site{Kind: slurm}, sites.Needs{Workers: 5000, Elastic: true}, 8, 8, "64 cores"},
		{"wide tasks", sites.Site{Kind: slurm}, sites.Needs{Workers: 50, Elastic: true, Cores: 3}, 10, 6, "60 cores"},
		{"wider than a pilot", sites.Site{Kind: slurm}, sites.Needs{Workers: 2, Cores: 100}, 2, 100, "200 cores"},
		{"GPUs", sites.Site{Kind: slurm}, sites.Needs{Workers: 3, GPUs: 1}, 3, 1, "3 cores"},
		{"cores are written", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 40}, 3, 16, "48 cores"},
		{"cores are written and enough", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 4}, 1, 16, ""},
		{"pilots are written", sites.Site{Kind: slurm, Pilots: 2}, sites.Needs{Workers: 40}, 2, 0, ""},
		{"whole nodes", sites.Site{Kind: slurm, Exclusive: true}, sites.Needs{Workers: 40}, 0, 0, ""},
		{"no queue", sites.Site{}, sites.Needs{Workers: 40}, 0, 0, ""},
	} {
		got, told := c.site.Sized(c.needs)
		if got.Pilots != c.pilots || got.Cores != c.cores || c.told == "" != (told == "") || !strings.Contains(told, c.told) {
			t.Errorf("%s: %d pilots of %d cores, told as %q; want %d of %d, %q", c.name, got.Pilots, got.Cores, told, c.pilots, c.cores, c.told)
		}
	}
	for _, c := range []struct {
		needs sites.Needs
		slots int
		told  string
	}{
		{sites.Needs{Workers: 2}, 2, ""},
		{sites.Needs{Workers: 4}, 4, "4 workers share the 2 cores of this machine"},
		{sites.Needs{Workers: 100}, 16, "16 workers"}, // and the rest is told as missing
		{sites.Needs{Workers: 2, Cores: 2}, 4, "4 cores are asked of this machine, which has 2"},
		{sites.Needs{Workers: 9, Cores: 3, Elastic: true}, 3, "3 cores are asked"},
		{sites.Needs{Workers: 4, Elastic: true}, 2, ""},
	} {
		here := sites.Site{Unnamed: true, Slots: 2, Cores: 2}
		got, told := here.Sized(c.needs)
		if got.Slots != c.slots || c.told == "" != (told == "") || !strings.Contains(told, c.told) || here.Slots != 2 {
			t.Errorf("this machine for %+v: %d slots, told as %q; want %d, %q", c.needs, got.Slots, told, c.slots, c.told)
		}
	}
	file := sites.Site{Kind: slurm, File: "sites.toml"}
	if got, _ := file.Sized(sites.Needs{Workers: 2, GPUs: 1, Memory: 1}); got.GPUs != 0 || got.Memory != 0 {
		t.Errorf("what a sites file does not ask for is asked: %+v", got)
	}
	typed := sites.Site{Kind: slurm}
	if got, _ := typed.Sized(sites.Needs{Workers: 4, Memory: 1 << 30}); got.Memory != 4<<30 {
		t.Errorf("a pilot for 4 workers has %d bytes", got.Memory)
	}
}

func TestOnNodes(t *testing.T) {
	for _, c := range []struct {
		large               bool
		node, pilots, cores int
	}{{false, 64, 0, 0}, {false, 3, 16, 2}, {true, 0, 0, 0}, {true, 64, 1, 32}, {true, 24, 2, 16}, {true, 4, 8, 4}} {
		site := sites.Site{Chosen: true, Large: c.large, Pilots: 4, Cores: 8}
		if pilots, cores, _ := site.OnNodes(c.node, 2); pilots != c.pilots || cores != c.cores {
			t.Errorf("%+v: %d pilots of %d cores", c, pilots, cores)
		}
	}
}
