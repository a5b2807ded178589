package runner

import (
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// maySandbox reports whether some worker of the job runs in a sandbox, as far as the launcher knows. A host's policy
// may require one too.
func maySandbox(job *workload.Job, list []*sites.Site) bool {
	return job.Sandbox || slices.ContainsFunc(list, func(s *sites.Site) bool { return s.Sandbox && job.AllowsSite(s.Name) })
}

// isMachine reports whether the job's workers run in virtual machines.
func isMachine(job *workload.Job) bool {
	image := job.Packages.Image()
	return image != nil && image.Image == wire.ImageMachine
}

// checkIsolation refuses settings of a sandbox or an image that are invalid or contradict each other.
func checkIsolation(job *workload.Job, list []*sites.Site) error {
	if len(job.Binds) > wire.MaxBinds {
		return fmt.Errorf("--bind has %d paths, but the limit is %d", len(job.Binds), wire.MaxBinds)
	}
	for _, text := range job.Binds {
		if _, err := wire.ParseBind(text); err != nil {
			return hint.Errorf(fmt.Errorf("--bind %s: %w", text, err), "to send a file from this machine, use --input")
		}
	}
	sandboxed := maySandbox(job, list)
	hasImage := len(job.Packages) > 0 && job.Packages[0].Image != ""
	switch {
	case isMachine(job) && job.Network == wire.NetworkHost:
		return hint.Errorf(errors.New("virtual machines cannot use --network host"), "remove it; the workers reach each other as worker-0, worker-1 and so on")
	case isMachine(job) && job.GPUs > 0:
		return hint.Errorf(errors.New("a virtual machine cannot use the host's GPUs"), "remove --gpus, or use a container image")
	case isMachine(job) && len(job.Binds) > 0:
		return hint.Errorf(errors.New("a virtual machine cannot mount the host's files with --bind"), "copy them into the guest with --input SITE:/PATH")
	case isMachine(job) && job.Script != nil && len(job.Script.Binds) > 0:
		return hint.Errorf(errors.New("a virtual machine cannot mount the host's files with --container-mounts"), "remove that directive, and add --input SITE:/PATH")
	case sandboxed && job.Network == wire.NetworkHost && !job.AllowNetwork:
		return hint.Errorf(errors.New("sandboxed workers cannot use --network host"), "remove it, or add --allow-network")
	case !sandboxed && job.AllowNetwork:
		return hint.Errorf(errors.New("--allow-network applies only to a sandbox"), "add --sandbox")
	case !sandboxed && !hasImage && len(job.Binds) > 0:
		return hint.Errorf(errors.New("--bind applies only to a sandbox or an image"), "add --sandbox or --image")
	}
	return nil
}

// reportSandbox emits an event for the first pilot of a site with each kind of sandbox.
func (j *jobRun) reportSandbox(e core.PilotSandboxed) {
	if !j.sandboxes.First(fmt.Sprint(e.Peer.Site, e.Sandbox)) {
		return
	}
	j.events.Emit(record.Sandboxed{Site: e.Peer.Site, Host: e.Peer.Name, Level: e.Sandbox.Level, Gaps: e.Sandbox.Gaps})
}

// planSandboxes returns a note for each site at which the job's workers run in a sandbox.
func planSandboxes(job *workload.Job, list []*sites.Site) (notes []string) {
	for _, site := range list {
		if job.AllowsSite(site.Name) && (job.Sandbox || site.Sandbox) {
			notes = append(notes, fmt.Sprintf("sandbox at %s: %s", site.Name, provision.DescribeSandbox(site)))
		}
	}
	return notes
}
