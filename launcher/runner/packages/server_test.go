package packages

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
)

// A site gets only the layers that the job uses there, and a hub gets the sets that the site's pilots have received.
func TestServerKeepsSitesApart(t *testing.T) {
	layer := new(software.Layer)
	layer.Name, layer.Sites = wire.Digest{1}, []string{"lab"}
	s := NewServer(Config{Job: &workload.Job{Packages: software.List{layer}}})
	want, built := &wire.PackagesWanted{Layer: layer.Name, Platform: "old"}, staging.Name{Root: wire.Digest{2}}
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
