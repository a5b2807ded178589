package provision

import (
	"fmt"
	"slices"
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
		{"twenty", sites.Site{Kind: slurm}, sites.Needs{Workers: 20, Elastic: true}, 20, 1, true},
		{"twenty with many files", sites.Site{Kind: slurm}, sites.Needs{Workers: 20, Elastic: true, StartBytes: 1 << 30}, 3, 7, true},
		{"a sweep", sites.Site{Kind: slurm}, sites.Needs{Workers: 5000, Elastic: true}, 64, 1, true},
		{"wide tasks", sites.Site{Kind: slurm}, sites.Needs{Workers: 50, Resources: sites.Resources{Cores: 3}, Elastic: true}, 21, 3, true},
		{"wider than a pilot", sites.Site{Kind: slurm}, sites.Needs{Workers: 2, Resources: sites.Resources{Cores: 100}}, 2, 100, true},
		{"GPUs", sites.Site{Kind: slurm}, sites.Needs{Workers: 3, Resources: sites.Resources{GPUs: 1}}, 3, 1, true},
		{"cores are set", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 40}, 3, 16, true},
		{"cores are set and enough", sites.Site{Kind: slurm, Cores: 16}, sites.Needs{Workers: 4}, 1, 16, false},
		{"pilots are set", sites.Site{Kind: slurm, Pilots: 2}, sites.Needs{Workers: 40}, 2, 0, false},
		{"whole nodes", sites.Site{Kind: slurm, Exclusive: true}, sites.Needs{Workers: 40}, 0, 0, false},
		{"pods", sites.Site{Kind: gat.Kind{Queue: "k8s", Containers: true}}, sites.Needs{Workers: 20, Resources: sites.Resources{Cores: 2}}, 20, 2, true},
		{"no queue", sites.Site{}, sites.Needs{Workers: 40}, 0, 0, false},
	} {
		got := requestFor(c.site, c.needs)
		if got.Pilots != c.pilots || got.Cores != c.cores || (got.Note != "") != c.noted {
			t.Errorf("%s: got %d pilots of %d cores with the note %q; want %d of %d, a note: %t", c.name, got.Pilots, got.Cores, got.Note, c.pilots, c.cores, c.noted)
		}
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
		{sites.Needs{Workers: 2, Resources: sites.Resources{Cores: 2}}, 4},
		{sites.Needs{Workers: 9, Resources: sites.Resources{Cores: 3}, Elastic: true}, 3},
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
	needs := sites.Needs{Workers: 1000, Resources: sites.Resources{Cores: 2}, Elastic: true}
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
	needs := sites.Needs{Workers: 300, Resources: sites.Resources{Cores: 2, Memory: 1 << 30}, Elastic: true, Script: script}
	for want, site := range map[string]sites.Site{
		"32 x 2 cores, 1 GB, 3m0s, [partition short account stars]": {Kind: slurm},
		"3 x 8 cores, 4 GB, 1m0s, [account stars]":                  {Kind: slurm, Pilots: 3, Cores: 8, Queue: "long", StopBefore: time.Minute},
	} {
		r := requestFor(site, needs)
		if got := fmt.Sprintf("%d x %d cores, %d GB, %v, %v", r.Pilots, r.Cores, r.Memory>>30, r.StopBefore, r.Names); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestSizePilots(t *testing.T) {
	const gb = 1 << 30
	type (
		site  = sites.Site
		needs = sites.Needs
		size  struct {
			pilots, cores, gpus int
			memory, disk        int64
		}
	)
	unknown := nodeSize{}
	small := nodeSize{2, 4 * gb}
	large := nodeSize{64, 100 * gb}
	for _, c := range []struct {
		name  string
		site  site
		needs needs
		node  nodeSize
		want  size
	}{
		{"unknown nodes", site{}, needs{Workers: 20, Resources: sites.Resources{Memory: gb, Disk: gb}}, unknown, size{3, 7, 0, 7 * gb, 7 * gb}},
		{"few cores", site{}, needs{Workers: 20, Resources: sites.Resources{Memory: gb, Disk: gb}}, small, size{10, 2, 0, 2 * gb, 2 * gb}},
		{"little memory", site{}, needs{Workers: 8, Resources: sites.Resources{Memory: 32 * gb}}, large, size{8, 1, 0, 32 * gb, 0}},
		{"much memory, unknown nodes", site{}, needs{Workers: 8, Resources: sites.Resources{Memory: 16 * gb}}, unknown, size{4, 2, 0, 32 * gb, 0}},
		{"native memory", site{Native: []string{"--mem=8G"}}, needs{Workers: 4, Resources: sites.Resources{Memory: 4 * gb}}, large, size{2, 2, 0, 0, 0}},
		{"native memory of PBS", site{Native: []string{"-l mem=4096mb"}}, needs{Workers: 4, Resources: sites.Resources{Memory: 4 * gb}}, large, size{4, 1, 0, 0, 0}},
		{"too much memory", site{}, needs{Workers: 4, Resources: sites.Resources{Memory: 5 * gb}}, small, size{4, 1, 0, 5 * gb, 0}},
		{"too many cores", site{}, needs{Workers: 4, Resources: sites.Resources{Cores: 3}}, small, size{4, 3, 0, 0, 0}},
		{"tiny workers", site{}, needs{Workers: 1, Resources: sites.Resources{Memory: 1}}, small, size{1, 0, 0, minPilotMemory, 0}},
		{"GPUs", site{}, needs{Workers: 3, Resources: sites.Resources{GPUs: 2, Memory: gb}}, large, size{3, 1, 2, gb, 0}},
		{"rerun", site{}, needs{Workers: 20, Resources: sites.Resources{Memory: gb}, Remaining: 3, Elastic: true}, small, size{2, 2, 0, 2 * gb, 0}},

		{"MPI, unknown nodes", site{}, needs{Workers: 16, Resources: sites.Resources{Cores: 2}, MPI: true}, unknown, size{4, 8, 0, 0, 0}},
		{"MPI, one node", site{}, needs{Workers: 16, Resources: sites.Resources{Cores: 2}, MPI: true}, large, size{1, 32, 0, 0, 0}},
		{"MPI, equal parts", site{}, needs{Workers: 80, MPI: true}, large, size{2, 40, 0, 0, 0}},
		{"MPI with memory", site{}, needs{Workers: 16, Resources: sites.Resources{Memory: gb}, MPI: true}, large, size{2, 8, 0, 8 * gb, 0}},

		{"key memory", site{Memory: 8 * gb}, needs{Workers: 8, Resources: sites.Resources{Memory: 4 * gb}}, large, size{4, 2, 0, 8 * gb, 0}},
		{"key memory above the nodes", site{Memory: 8 * gb}, needs{Workers: 8}, small, size{4, 2, 0, 8 * gb, 0}},
		{"key disk", site{Disk: 3 * gb}, needs{Workers: 6, Resources: sites.Resources{Disk: gb}}, large, size{2, 3, 0, 0, 3 * gb}},
		{"key gpus", site{GPUs: 4}, needs{Workers: 8, Resources: sites.Resources{GPUs: 1}}, large, size{2, 4, 4, 0, 0}},
		{"key cores, one worker", site{Cores: 16}, needs{Workers: 1, Resources: sites.Resources{Memory: 32 * gb}}, unknown, size{1, 16, 0, 32 * gb, 0}},
		{"key cores, little memory", site{Cores: 16}, needs{Workers: 16, Resources: sites.Resources{Memory: 25 * gb}}, large, size{4, 16, 0, 100 * gb, 0}},
		{"key cores, a spare slot", site{Cores: 16}, needs{Workers: 5, Resources: sites.Resources{Cores: 3, Memory: 3 * gb}}, large, size{1, 16, 0, 16 * gb, 0}},
		{"key cores, GPUs", site{Cores: 4}, needs{Workers: 3, Resources: sites.Resources{GPUs: 1, Memory: gb}}, large, size{3, 4, 1, gb, 0}},
		{"key slots", site{Cores: 16, Slots: 4}, needs{Workers: 8, Resources: sites.Resources{Memory: gb}}, large, size{2, 16, 0, 4 * gb, 0}},
		{"key pilots", site{Pilots: 2}, needs{Workers: 2, Resources: sites.Resources{Cores: 4, Memory: gb}}, large, size{2, 4, 0, gb, 0}},
		{"key exclusive", site{Exclusive: true}, needs{Workers: 8, Resources: sites.Resources{GPUs: 1, Memory: gb}}, large, size{1, 0, 0, 0, 0}},
	} {
		c.site.Kind = slurm
		r := sizePilots(&c.site, sizing{Needs: c.needs, node: c.node})
		each := pilotResources(&r)
		if got := (size{r.Count(), each.Cores, each.GPUs, each.Memory, each.Disk}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}

		wanted := sites.Needs{Resources: c.needs.Resources, Workers: c.needs.Workers, Min: c.needs.Remaining}
		if err := sites.CapacityOf(wanted, []sites.PilotRequest{r}).Err(); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestPilotWalltime(t *testing.T) {
	const h, m = time.Hour, time.Minute
	for _, c := range []struct {
		site          sites.Site
		worker, limit time.Duration
		rounds        int
		want          time.Duration
	}{
		{sites.Site{}, 0, h, 1, 0},
		{sites.Site{Walltime: 2 * h}, h, 0, 1, 2 * h},
		{sites.Site{StopBefore: 5 * m}, h, 0, 1, h + 6*m},
		{sites.Site{}, h, h, 1, h},
		{sites.Site{}, 2 * h, h, 1, 2 * h},
		{sites.Site{}, h, 24 * h, 4, 4*h + m},
	} {
		r := c.site.Request()
		if got := pilotWalltime(&r, c.worker, c.limit, c.rounds); got != c.want {
			t.Errorf("workers of %v in a queue of %v: got %v, want %v", c.worker, c.limit, got, c.want)
		}
	}
}

func TestNativeFlagsDecideResources(t *testing.T) {
	t.Parallel()
	for native, want := range map[string]struct{ memory, gpus bool }{
		"-p gpu --qos=highmem":    {true, true},
		"--exclusive=user":        {true, true},
		"--exclusive":             {false, true},
		"--mem=64G":               {false, true},
		"--mem-per-cpu 2G":        {false, true},
		"--gres=tmp:1,gpu:a100:4": {true, false},
		"-G 4":                    {true, false},
		"-l h_vmem=8G,gpu=2":      {false, false},
	} {
		r := (&sites.Site{Pilots: 1, Native: []string{native}}).Request()
		queueKind{}.size(&r, sizing{Needs: sites.Needs{Workers: 4, Resources: sites.Resources{Memory: 4e9, GPUs: 1}}})
		if (r.Memory > 0) != want.memory || (r.GPUs > 0) != want.gpus {
			t.Errorf("%s: the pilot is limited to %d bytes and %d GPUs, want the limits %+v", native, r.Memory, r.GPUs, want)
		}
	}
}

// Slurm gives a job that has a whole node only the default amount of memory.
func TestWholeNodesHaveAllMemory(t *testing.T) {
	for name, c := range map[string]struct {
		site sites.Site
		want bool
	}{
		"key":           {sites.Site{Exclusive: true}, true},
		"native flag":   {sites.Site{Native: []string{"--exclusive"}}, true},
		"key memory":    {sites.Site{Exclusive: true, Memory: 1 << 30}, false},
		"native memory": {sites.Site{Exclusive: true, Native: []string{"--mem=8G"}}, false},
		"shared nodes":  {sites.Site{}, false},
	} {
		c.site.Kind = slurm
		r := requestFor(c.site, sites.Needs{Workers: 2, Resources: sites.Resources{Memory: 1 << 30}})
		if got := slices.Contains(r.Native, wholeMemoryFlag); got != c.want {
			t.Errorf("%s: the native flags are %q; want %s: %v", name, r.Native, wholeMemoryFlag, c.want)
		}
	}
}

func TestNativeQueue(t *testing.T) {
	for _, c := range []struct{ scheduler, flags, want string }{
		{"slurm", "--partition=big", "big"},
		{"slurm", "--qos=x -p big", "big"},
		{"slurm", "-q high", ""},
		{"pbs", "-p 10 -q big", "big"},
		{"sge", "-pe smp 2", ""},
	} {
		site := &sites.Site{Kind: gat.Kind{Queue: c.scheduler}, Native: []string{c.flags}}
		if got := nativeQueueOf(site); got != c.want {
			t.Errorf("%s with %s: got the queue %q, want %q", c.scheduler, c.flags, got, c.want)
		}
	}
}
