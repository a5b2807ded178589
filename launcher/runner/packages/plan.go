package packages

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// Describe returns a phrase that describes the packages that hosts install. The phrase includes the size of the layers
// that are already on this machine, and sized names those.
func Describe(layers software.List, list []*sites.Site) (phrase string, sized []wire.Digest) {
	var phrases []string
	for _, layer := range layers.ToInstall() {
		i := slices.IndexFunc(list, func(site *sites.Site) bool { return layer.UsedAt(site.Name) })
		if i < 0 || layer.Image != "" { // an image has its own event
			continue
		}

		text := layer.String()
		if set := layer.Ready(platformOf(list[i])); set != nil {
			sized = append(sized, layer.Name)
			text += ", " + bytesize.Format(set.Bytes)
		}
		phrases = append(phrases, text)
	}
	return strings.Join(phrases, "; "), sized
}

// Plan describes the layers that workers would get, by the name of the site. It also returns the
// warnings that a run would print about them.
func Plan(ctx context.Context, layers software.List, list []*sites.Site) (plans map[string][]provision.PackagesPlan, warnings []string) {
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
				plan.Failures = format.Flattened(r.err)
				plan.Error = plan.Failures.String()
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
		plan.Image = true
		plan.Digest = e.Digest
		plan.Estimated = false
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
