package runner

import (
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// moveImageToPilots excludes the sites whose pilots are containers from the job's image layer, and returns the
// reference of the image in which those pilots must then run. A restricted container cannot start another one.
//
// The image of a pilot runs unconfined and can read the pilot's token. Only the user's own --image is therefore
// moved, and only for a trusted project. The image must be in a registry, and the job
// must not need the image's default command or --bind, which only work in an image that the pilot has unpacked.
func (j *jobRun) moveImageToPilots() string {
	job := &j.job
	var names []string
	for _, site := range j.cfg.Sites {
		if site.Kind.Containers {
			names = append(names, site.Name)
		}
	}

	img, _ := software.ParseImage(job.Dir, job.Request.Spec.Image) // Resolve has reported any error
	needsDefault := job.App == wire.EntryPoint && len(job.Args) == 0
	needsUnpacking := needsDefault || len(job.Binds) > 0 || job.Script != nil && len(job.Script.Binds) > 0
	if len(names) == 0 || job.Packages.Image() == nil || img.Digest() == "" || job.Untrusted || needsUnpacking {
		return ""
	}

	// A pod starts the pilot in place of the entry point, and the pilot cannot read the settings of its own image.
	config, err := img.Config("", "amd64")
	if err != nil {
		j.log.Debug("cannot read the settings of the image", "error", err)
		return "" // the preparation of the layer reports the error
	}
	job.ImageDir = config.WorkingDir
	if len(job.Entrypoint) == 0 {
		job.Entrypoint = config.Entrypoint
	}

	layer := *job.Packages.Image()
	layer.Sites = names
	job.Packages = slices.Concat(software.List{&layer}, job.Packages[1:])
	return img.Reference
}

// stepEvent returns the event for a step in the preparation of a layer, or in its installation at a site. The site
// may be empty.
func stepEvent(layer *software.Layer, site, step string) record.EventData {
	if layer.Image == "" {
		return record.PackagesFound{From: layer.From, Step: step, Site: site}
	}
	if site == "" {
		return record.Noted{Text: fmt.Sprintf("%s: %s", layer, step)}
	}
	return record.Noted{Site: site, Text: fmt.Sprintf("%s the %s", step, layer)}
}

// foundEvent returns the event that reports the size of a prepared layer.
func foundEvent(layer *software.Layer, set *software.Set) record.EventData {
	if layer.Image == "" {
		return record.PackagesFound{From: layer.From, Bytes: set.Bytes}
	}
	found := record.ImageFound{Name: layer.From, Kind: layer.Image, Digest: set.Digest}
	if !layer.AtSite() && set.Digest != "" {
		found.Bytes = set.Bytes
	}
	return found
}

// reportImage reports how long the first host of a site took to install the job's image.
func (j *jobRun) reportImage(layer *software.Layer, site string, report *inventory.Report) {
	if report.Took > 0 {
		j.events.Emit(record.Noted{Site: site, Text: fmt.Sprintf("installed the %s in %.1f s", layer, report.Took.Seconds())})
	}
}

// mayFitAnyway reports whether err says only that an image does not fit the platform that is assumed for a site.
// The site's hosts may have another platform.
func mayFitAnyway(site *sites.Site, err error) bool {
	_, mismatch := errors.AsType[*image.PlatformError](err)
	return mismatch && provision.IsRemote(site) && provision.KnownPlatform(site) == ""
}

// removeUnfinishedImage cleans this machine's cache, in case a local pilot was killed while it unpacked the job's
// image.
func (j *jobRun) removeUnfinishedImage() {
	if j.job.Packages.Image() == nil {
		return
	}
	store := install.Store{Dir: j.job.Packages.StoreDir()}
	if err := store.Prune(""); err != nil {
		j.log.Warn("cannot remove an unfinished image", "error", err)
	}
}
