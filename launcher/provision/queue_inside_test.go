package provision

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestOnlyContainersAreKnownToBeGone(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		containers bool
		class      gat.Class
		want       bool
	}{
		{true, gat.NotFound, true},
		{true, gat.Transient, false},
		{false, gat.NotFound, false},
	} {
		link := insideLink{site: &Site{config: &sites.Site{Kind: gat.Kind{Containers: tt.containers}}}}
		if got := link.isGone(&gat.Error{Class: tt.class}); got != tt.want {
			t.Errorf("containers %v, class %v: got %v, want %v", tt.containers, tt.class, got, tt.want)
		}
	}
}
