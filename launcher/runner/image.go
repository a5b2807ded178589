package runner

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// moveImageToPilots excludes the sites whose pilots are containers from the job's image layer, and returns the
// reference of the image in which those pilots must then run. A restricted container cannot start another one.
//
// The image of a pilot runs unconfined and can read the pilot's token. Only the user's own --image is therefore
// moved, and only for a trusted project. The image must be in a registry, and the job
// must not need the image's default command or --bind, which only work in an image that the pilot has unpacked.
func moveImageToPilots(job *workload.Job, list []*sites.Site) string {
	var names []string
	for _, site := range list {
		if site.Kind.Containers {
			names = append(names, site.Name)
		}
	}

	img, _ := software.ParseImage(job.Dir, job.Request.Spec.Image) // Resolve has reported any error
	needsDefault := job.App == wire.EntryPoint && len(job.Args) == 0
	hasBinds := len(job.Binds) > 0 || (job.Script != nil && len(job.Script.Binds) > 0)
	needsUnpacking := needsDefault || hasBinds
	movable := job.Packages.Image() != nil && img.Digest() != "" && !job.Untrusted
	if len(names) == 0 || !movable || needsUnpacking {
		return ""
	}

	// A pod starts the pilot in place of the entry point, and the pilot cannot read the settings of its own image.
	// The cluster may have access to a registry that this machine lacks, so a failure is no reason to refuse the job.
	config, err := img.Config("", "amd64")
	if err != nil && len(job.Entrypoint) == 0 {
		text := fmt.Sprintf("pods will not run the image's entry point, because this machine cannot read it: %s", hint.Of(err).Text())
		job.Warnings = append(slices.Clip(job.Warnings), hint.Add(text, "name it with --entrypoint PROG, or add --entrypoint '' if there is none"))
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

// removeUnfinishedImage cleans this machine's cache, in case a local pilot was killed while it unpacked a job's
// image.
func removeUnfinishedImage(layers software.List, log *slog.Logger) {
	if layers.Image() == nil {
		return
	}
	store := install.Store{Dir: layers.StoreDir()}
	if err := store.Prune(""); err != nil {
		log.Warn("cannot remove an unfinished image", "error", err)
	}
}
