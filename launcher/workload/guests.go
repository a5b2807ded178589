package workload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// WantsGuests reports whether the user lets the job run at guests.
func (s *Spec) WantsGuests() bool { return s.Guests || s.TrustGuests }

// A TrustError reports a job that would give guests control of this machine, without [Spec.TrustGuests].
type TrustError struct {
	danger string
}

func (e *TrustError) Error() string {
	return e.danger + ", so any guest could run code on this machine"
}

// CheckGuestTrust returns an error that wraps a [*TrustError] if the job needs Spec.TrustGuests. The argument
// inPlace means that the results go into the job's directory.
func (s *Spec) CheckGuestTrust(inPlace bool) error {
	fix := "if you trust all guests with your account, add --trust-guests; otherwise remove --guests"
	var danger string
	switch {
	case !s.Guests || s.TrustGuests:
		return nil
	case s.Pool != nil:
		danger = "a Python pool loads pickles from its workers"
		fix = "if you trust all guests with your account, add trust_guests=True; otherwise remove guests=True"
	case s.Batch != nil:
		danger = "zorilla slurm puts scripts and programs from its jobs into your project"
	case inPlace:
		danger = "--out . puts files from the workers into your project, where your programs may load them"
	case len(s.ReversePorts) > 0:
		danger = fmt.Sprintf("--share lets the workers send anything to the server at port %d, which may accept commands", s.ReversePorts[0])
	default:
		return nil
	}
	return hint.Errorf(&TrustError{danger}, "%s", fix)
}

// refusedByGuests returns the name of a feature of the job that no guest provides, or "".
func (j *Job) refusedByGuests() string {
	image := j.Packages.Image()
	switch {
	case len(j.Binds) > 0:
		return "--bind"
	case j.Script != nil && len(j.Script.Binds) > 0:
		return "--container-mounts"
	case j.AllowNetwork:
		return "--allow-network"
	case j.Network == wire.NetworkHost:
		return "--network host"
	case j.Once != nil:
		return "MPI, --once, or job scripts for several hosts"
	case image != nil && image.Image == wire.ImageMachine:
		return "virtual machines"
	}
	return ""
}

// decideGuests keeps a job away from guests if they would all refuse it. Otherwise it tells the user about
// the risks of running the job at guests.
func (r *resolver) decideGuests() {
	j := r.job
	if !j.Guests {
		return
	}
	if feature := j.refusedByGuests(); feature != "" {
		j.Guests = false
		j.Warnings = append(j.Warnings, "the job runs only at your own sites, because guests do not allow "+feature)
		return
	}
	j.Remarks = append(j.Remarks, "guests can read the job's files, arguments, variables and standard input, and can fake its results")
	unconfined := slices.ContainsFunc(r.target.PackageSites, func(s software.Site) bool { return !s.Sandbox && s.Name != wire.AllGuests })
	if unconfined && !j.Sandbox {
		text := "at guests the job runs in a sandbox, without the network and the host's files, so its results may differ there"
		j.Remarks = append(j.Remarks, hint.Add(text, "add --sandbox to run it in the same way at your own sites"))
	}
	if j.TrustGuests {
		return
	}
	if names := secretNames(j.Env); len(names) > 0 {
		text := "guests can read these variables, which may be secret: " + strings.Join(names, ", ")
		j.Warnings = append(j.Warnings, hint.Add(text, "remove them from --env, or remove --guests"))
	}
	if j.Sweep == nil && j.Workers > 1 && !j.Sandbox {
		text := "guests can connect to the job's workers at your own sites; if the workers run each other's code, as in Dask and Ray, a guest can run code there"
		j.Warnings = append(j.Warnings, hint.Add(text, "add --sandbox to confine your own workers, or --trust-guests to accept this"))
	}
	if len(j.Checkpoint) > 0 {
		text := "a guest's checkpoints are restored only at that guest, because they could contain code"
		j.Remarks = append(j.Remarks, hint.Add(text, "add --trust-guests to restore them at any site"))
	}
}

// secretNames returns the names of the variables in a list of K=V that may be secret.
func secretNames(env []string) (names []string) {
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		if jobscript.IsSecret(name, value) {
			names = append(names, name)
		}
	}
	return names
}
