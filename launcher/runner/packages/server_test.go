package packages

import (
	"net/url"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
)

// A site gets only the layers that the job uses there, and a hub gets the sets that the site's pilots have received.
func TestServerKeepsSitesApart(t *testing.T) {
	layer := new(software.Layer)
	layer.Name = wire.Digest{1}
	layer.Sites = []string{"lab"}
	s := NewServer(Config{Job: &workload.Job{Packages: software.List{layer}}})
	want := &wire.PackagesWanted{Layer: layer.Name, Platform: "old"}
	built := staging.Name{Root: wire.Digest{2}}
	if _, err := s.sets.get(t.Context(), "lab", want, func() (staging.Name, error) { return built, nil }); err != nil {
		t.Fatal(err)
	}

	if _, err := s.ForPilot(t.Context(), "das", want); err == nil {
		t.Error("a site that does not use the layer has received it")
	}
	for range 2 {
		if got, err := s.ForPilot(t.Context(), "lab", want); got != built || err != nil {
			t.Errorf("got %v, %v, want %v", got, err, built)
		}
	}

	list, err := s.ForHub(t.Context(), "lab", &hub.Query{Platform: "new"})
	if err != nil || len(list) != 1 || list[0].Set != built {
		t.Errorf("the hub gets %+v, %v, want only the pilots' set", list, err)
	}
}

// A fallback is sent ahead of the pilots only to a cluster whose workers will probably need it.
func TestLikelyFallbacks(t *testing.T) {
	const text = `
site.das = {url = "slurm+ssh://das"}
site.modules = {url = "slurm+ssh://modules", setup = ["module load java"]}
site.lab = {url = "ssh://gateway", hosts = ["a", "b"]}
`
	kindOf := func(u *url.URL) gat.Kind { return gat.KindOf(gat.Serving(all.Registry(), u.Scheme)) }
	file, err := sites.Parse("sites.toml", []byte(text), sites.Rules{Kind: kindOf})
	if err != nil {
		t.Fatal(err)
	}
	needed := new(software.Layer)
	doubtful := new(software.Layer)
	needed.Name = wire.Digest{1}
	needed.Except = true
	needed.Needs = &wire.Needs{Java: 17}
	doubtful.Name = wire.Digest{2}
	doubtful.Except = true
	doubtful.Needs = &wire.Needs{Java: 17, Lenient: true}
	s := NewServer(Config{Job: &workload.Job{Packages: software.List{needed, doubtful}}, Sites: file.List})

	guesses := []wire.PackagesWanted{{Layer: needed.Name}, {Layer: doubtful.Name}, {Layer: wire.Digest{3}}}
	for site, want := range map[string]int{"das": 1, "modules": 0, "lab": 0} {
		if got := s.likelyFallbacks(site, guesses); len(got) != want {
			t.Errorf("site %s: got %v, want %d fallbacks", site, got, want)
		}
	}
}

// A hub gets no large program that the site's setup may provide.
func TestCostlyGuess(t *testing.T) {
	skip.UnlessLinux(t, "only programs for Linux are sent")
	t.Setenv("PATH", "/usr/bin")
	list, err := software.FindFallbacks(software.FallbackOptions{
		Calls:      command.Literal(t.TempDir(), []string{"factor"}, true).Calls(),
		Runtime:    "command",
		Cache:      filepath.Join(t.TempDir(), "cache"),
		WorkerPath: func(string) (string, bool) { return "", false },
	})
	if err != nil || len(list) == 0 {
		t.Skipf("needs the program factor: %v", err)
	}
	s := NewServer(Config{
		Job:   &workload.Job{Packages: list},
		Sites: []*sites.Site{{Name: "plain"}, {Name: "modules", Setup: []string{"module load tools"}}},
		Emit:  func(record.EventData) {},
	})

	want := &wire.PackagesWanted{Layer: list[0].Name, Platform: software.LocalPlatform(), Lacks: []string{"bin/factor"}}
	for _, c := range []struct {
		site   string
		limit  int64
		costly bool
	}{{"modules", 1, true}, {"modules", maxDoubtfulBytes, false}, {"plain", 1, false}} {
		if got := s.isCostlyGuess(t.Context(), c.site, want, c.limit); got != c.costly {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
