package runner

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// planPackages describes the layers that workers would get, by the name of the site. It also returns the
// warnings that a run would print about them.
func planPackages(ctx context.Context, layers software.List, list []*sites.Site) (plans map[string][]provision.PackagesPlan, warnings []string) {
	type result struct {
		software.Estimate
		err error
	}
	plans = make(map[string][]provision.PackagesPlan)
	for _, layer := range layers {
		results := make(map[string]result) // by platform
		for _, site := range list {
			if !layer.UsedAt(site.Name) {
				continue
			}
			if layer.IsFallback() {
				if condition := layer.Condition(); condition != "" && provision.IsRemote(site) {
					plans[site.Name] = append(plans[site.Name], provision.PackagesPlan{From: layer.From, Condition: condition})
				}
				continue
			}
			if layer.InPlace() {
				plan := provision.PackagesPlan{From: layer.From, InPlace: true, Count: len(inventory.Read(layer.Dirs...))}
				plans[site.Name] = append(plans[site.Name], plan)
				continue
			}
			platform := platformOf(site)
			r, planned := results[platform]
			if !planned {
				r.Estimate, r.err = layer.Plan(ctx, platform)
				results[platform] = r
			}
			plan := planLayer(layer, r.Estimate, site, platform)
			if r.err != nil {
				plan.Error = format.OneLine(r.err)
			}
			plans[site.Name] = append(plans[site.Name], plan)
			for _, text := range r.Warnings {
				if !slices.Contains(warnings, text) {
					warnings = append(warnings, text)
				}
			}
		}
	}
	return plans, warnings
}

// planLayer describes a layer that a site installs.
func planLayer(layer *software.Layer, e software.Estimate, site *sites.Site, platform string) provision.PackagesPlan {
	plan := provision.PackagesPlan{From: layer.From, Count: e.Count, Bytes: e.Bytes, Estimated: !e.Exact}
	if layer.Image != "" {
		plan.Image, plan.Digest, plan.Estimated = true, e.Digest, false
	}
	if layer.AtSite() {
		plan.Condition = fmt.Sprintf("install the %s once on each host; the image does not pass through this machine", layer)
		plan.Bytes = 0
		return plan
	}
	if provision.IsRemote(site) {
		plan.Platform = software.DescribePlatform(platform)
		plan.Assumed = provision.KnownPlatform(site) == ""
	} else {
		plan.Installed = layer.InstalledHere()
	}
	if !plan.Installed {
		plan.Download = e.Download
		plan.Unsized = e.Unsized
	}
	return plan
}

// DescribeInstalled returns sentences that say which sites of a session have a job's packages, and which
// would have to install them.
func DescribeInstalled(session Info, job *workload.Job) (sentences []string) {
	for _, layer := range job.Packages.ToInstall() {
		var have, lack []string
		for _, site := range session.PackageSites {
			switch {
			case !layer.UsedAt(site.Name) || !job.AllowsSite(site.Name):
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
