package session

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestLeaseAtSite(t *testing.T) {
	const day = 24 * time.Hour
	cluster := gat.Kind{Queue: "slurm"}
	for name, tt := range map[string]struct {
		site            sites.Site
		lease, walltime time.Duration
		want            time.Duration
	}{
		"host":              {want: 4 * day},
		"cluster":           {site: sites.Site{Kind: cluster}, walltime: 2 * day, want: 4 * day},
		"long job":          {site: sites.Site{Kind: cluster}, walltime: 5 * day, want: 6 * day},
		"long pilots":       {site: sites.Site{Kind: cluster, Walltime: 5 * day}, want: 6 * day},
		"lease of the run":  {lease: time.Hour, walltime: 5 * day, want: time.Hour},
		"lease of the site": {site: sites.Site{Lease: time.Hour}, lease: day, want: time.Hour},
		"cloud":             {site: sites.Site{Kind: gat.Kind{MakesHosts: true}}, walltime: 5 * day, want: 16 * time.Hour},
		"this machine":      {site: sites.Site{Kind: gat.Kind{Here: true}}, want: 16 * time.Hour},
	} {
		if got := NewLeases(tt.lease, 0, tt.walltime).At(&tt.site); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
