package sites

import (
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// clusterFlag matches the flag with which sbatch selects a cluster, and captures its value.
var clusterFlag = lazyregexp.New(`(?:^| )(?:-M ?|--clusters?[= ])['"]?([^ '"]+)`)

// nativeCluster returns the cluster that the site's native flags select, or "".
func (s *Site) nativeCluster() string {
	m := clusterFlag.FindStringSubmatch(strings.Join(s.Native, " "))
	if m == nil || s.Kind.Queue != wire.Slurm {
		return ""
	}
	return m[1]
}

// clusterUnder returns the cluster that the site's settings would select if its host had the given scheduler.
func (s *Site) clusterUnder(scheduler string) string {
	u := *s.URLs[0]
	u.Scheme = scheduler + "+" + u.Scheme
	site, err := s.detected(&u)
	if err != nil {
		return "" // the caller gets the same error later
	}
	return site.nativeCluster()
}

// addClusterToURLs makes a cluster that the native flags select a property of the site. All commands then go to that
// cluster, including those of the hub and of gc.
func (s *Site) addClusterToURLs() {
	cluster := s.nativeCluster()
	if cluster == "" {
		return
	}
	for i, u := range s.URLs {
		s.URLs[i] = gat.WithCluster(u, cluster)
	}
}
