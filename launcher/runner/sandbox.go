package runner

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// maySandbox reports whether some worker of the job runs in a sandbox, as far as the launcher knows. A host's policy
// may require one too.
func maySandbox(job *workload.Job, list []*sites.Site) bool {
	return job.Sandbox || slices.ContainsFunc(list, func(s *sites.Site) bool { return s.Sandbox && job.AllowsSite(s.Name) })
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
	if err := refusalAtSites(job, list, job.Network); err != nil {
		return err
	}

	sandboxed := maySandbox(job, list)
	hasImage := job.Packages.Image() != nil
	switch {
	case !sandboxed && job.AllowShell:
		return hint.Errorf(errors.New("--allow-shell applies only to a sandbox"), "remove it, or add --sandbox")
	case !sandboxed && job.AllowNetwork:
		return hint.Errorf(errors.New("--allow-network applies only to a sandbox"), "add --sandbox")
	case !sandboxed && !hasImage && len(job.Binds) > 0:
		return hint.Errorf(errors.New("--bind applies only to a sandbox or an image"), "add --sandbox or --image")
	}
	return nil
}

// isolationAt returns the job as a pilot of a site sees it, if its workers use the network n.
func isolationAt(job *workload.Job, site *sites.Site, n wire.Network) isolation.Job {
	at := job.Isolation(site.Name)
	at.Sandbox = at.Sandbox || site.Sandbox
	at.Network = n
	return at
}

// refusalAtSites returns an error if, with the network n, one of the job's sites would refuse it even on the best host.
func refusalAtSites(job *workload.Job, list []*sites.Site, n wire.Network) error {
	for _, site := range list {
		if !job.AllowsSite(site.Name) {
			continue
		}
		if _, err := isolation.Decide(isolationAt(job, site, n), isolation.HostWith(wire.SandboxFull), isolation.Policy{}); err != nil {
			return err
		}
	}
	return nil
}

// planSandboxes returns notes for each site at which the job's workers run in a sandbox, or are expected to be refused.
func planSandboxes(job *workload.Job, list []*sites.Site) (notes []string) {
	for _, site := range list {
		at := isolationAt(job, site, network(job, list))
		policy := provision.KnownPolicy(site)
		unsandboxed := !at.Sandbox && policy.Sandbox == isolation.SandboxOptional
		if !job.AllowsSite(site.Name) || unsandboxed {
			continue
		}

		level, text := provision.ExpectedSandbox(site)
		notes = append(notes, fmt.Sprintf("sandbox at %s: %s", site.Name, text))
		if _, err := isolation.Decide(at, isolation.HostWith(level), policy); err != nil {
			notes = append(notes, fmt.Sprintf("warning: site %s is expected to refuse the job: %v", site.Name, err))
		}
	}

	if flags := openings(job); len(notes) > 0 && len(flags) > 0 {
		notes = append(notes, "these flags open the sandbox: "+strings.Join(flags, " "))
	}
	return notes
}

// openings returns the job's flags that relax the rules of a sandbox.
func openings(job *workload.Job) (flags []string) {
	for _, text := range job.Binds {
		if b, err := wire.ParseBind(text); err == nil && !b.InProject() {
			flags = append(flags, "--bind "+text)
		}
	}
	if job.AllowNetwork {
		flags = append(flags, "--allow-network")
	}
	if job.AllowShell {
		flags = append(flags, "--allow-shell")
	}
	return flags
}
