package all_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
)

// Each scheduler refuses only the settings that it cannot honour. In particular, it accepts those that the launcher
// sets without being asked, such as Warning. Hosts and clouds refuse all.
func TestRefusedResources(t *testing.T) {
	t.Parallel()
	requests := map[string]gat.Resources{
		"account":     {Account: "a"},
		"constraint":  {Constraint: "c"},
		"exclusive":   {Exclusive: true},
		"gpus":        {GPUs: 1},
		"gpus+native": {GPUs: 1, Native: []string{"a=b"}},
		"gpus+queue":  {GPUs: 1, Queue: "q"},
		"image":       {Image: "i"},
		"inside":      {Inside: true},
		"multi":       {Shape: gat.Multi, Nodes: 2},
		"pilot":       {Shape: gat.Single, Cores: 2, Memory: 1 << 30, Disk: 1 << 30, Walltime: time.Hour, MinWalltime: time.Minute, Warning: time.Minute, Queue: "q"},
	}
	names := slices.Sorted(maps.Keys(requests))
	refusals := map[string]string{
		"arc":     "account constraint gpus image inside multi",
		"condor":  "image inside multi",
		"custom":  "exclusive image inside multi",
		"gram":    "constraint exclusive gpus image inside multi",
		"k8s":     "account exclusive gpus+native multi",
		"oar":     "image inside multi",
		"pbs":     "image inside",
		"plugin":  "image inside",
		"prun":    "account constraint gpus gpus+queue image inside",
		"sge":     "image",
		"slurm":   "image",
		"unicore": "image inside multi",
	}

	custom, err := all.Custom(all.Registry(), gat.CustomDialect{
		Name:   "custom",
		Submit: "submit",
		Status: "status",
		Cancel: "cancel {ids}",
		ID:     ".+",
		Job:    "(?P<id>.+) (?P<state>.+)",
		States: map[string]string{"R": "running"},
	})
	if err != nil {
		t.Fatal(err)
	}

	for _, b := range slices.Concat(all.Registry(), custom, []gat.Backend{plugin.Backend{Scheme: "plugin"}}) {
		scheme := b.Schemes()[0]
		scheduler, _, _ := strings.Cut(scheme, "+")
		want := names
		if text, ok := refusals[scheduler]; ok {
			want = strings.Fields(text)
		} else if gat.KindOf(b).Queue != "" {
			t.Errorf("add %s to the refusals", scheduler)
		}

		support := gat.SupportOf(b)
		got := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return support.Check(requests[name]) == nil })
		if !slices.Equal(got, want) {
			t.Errorf("%s refuses %q, want %q", scheme, got, want)
		}
	}
}
