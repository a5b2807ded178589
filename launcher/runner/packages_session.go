package runner

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PackageSites describes sites for [software.Find].
func PackageSites(list []*sites.Site) (described []software.Site) {
	for _, site := range list {
		described = append(described, software.Site{
			Name:      site.Name,
			Local:     !provision.IsRemote(site),
			Sandbox:   site.Sandbox,
			With:      site.With,
			KeepsData: site.DataStaysAtSite,
		})
	}
	return described
}

// DescribeInstalled returns sentences that say which sites of a session have a job's packages, and which
// would have to install them.
func DescribeInstalled(session Info, job *workload.Job) (sentences []string) {
	for _, layer := range job.Packages.ToInstall() {
		var have, lack []string
		for _, site := range session.PackageSites {
			switch {
			case !layer.UsedAt(site.Name) || !job.AllowsSite(site.Name): // the job does not need this layer at the site
			case slices.Contains(session.Installed[site.Name], layer.Name):
				have = append(have, site.Name)
			default:
				lack = append(lack, site.Name)
			}
		}

		if len(have) > 0 {
			sentences = append(sentences, fmt.Sprintf("session %s already has the %s at %s", session.Name, layer, strings.Join(have, ", ")))
		}
		if len(lack) > 0 {
			sentences = append(sentences, fmt.Sprintf("session %s has not used the %s yet at %s", session.Name, layer, strings.Join(lack, ", ")))
		}
	}
	return sentences
}

// installedLayers records which layers the pilots of a session have installed. It is safe for concurrent use.
type installedLayers struct {
	mu      sync.Mutex
	byPilot map[wire.NodeID][]wire.Digest
}

// add records a pilot's layer.
func (l *installedLayers) add(pilot wire.NodeID, layer wire.Digest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byPilot == nil {
		l.byPilot = make(map[wire.NodeID][]wire.Digest)
	}
	if !slices.Contains(l.byPilot[pilot], layer) {
		l.byPilot[pilot] = append(l.byPilot[pilot], layer)
	}
}

// bySite returns the layers of the given pilots, by the name of their site.
func (l *installedLayers) bySite(pilots []wire.Peer) map[string][]wire.Digest {
	l.mu.Lock()
	defer l.mu.Unlock()
	layers := make(map[string][]wire.Digest)
	for _, pilot := range pilots {
		for _, layer := range l.byPilot[pilot.ID] {
			if !slices.Contains(layers[pilot.Site], layer) {
				layers[pilot.Site] = append(layers[pilot.Site], layer)
			}
		}
	}
	return layers
}
