package workload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// WantsGuests reports whether the user lets the job run at guests.
func (s *Spec) WantsGuests() bool { return s.Guests || s.TrustGuests }

// A TrustError reports a job that would give confined workers control of this machine, without the user's consent.
type TrustError struct {
	danger   string
	attacker string
}

func (e *TrustError) Error() string {
	return e.danger + ", so " + e.attacker + " could run code on this machine"
}

// CheckTrust examines the features that trust their workers, for a job that is confined by a sandbox or that may run
// at guests. InPlace means that the results go into the job's directory.
//
// If the job lacks the user's consent, CheckTrust returns an error that wraps a [*TrustError]. In a sandbox, the flag
// of a feature is itself the consent, unless Zorilla would run the workers' code. The user must then be shown remark.
func (s *FullSpec) CheckTrust(sandboxed, inPlace bool) (remark string, err error) {
	var danger string
	switch {
	case s.TrustGuests:
		return "", nil
	case s.Pool != nil:
		danger = "a Python pool loads pickles from its workers"
	case s.Batch != nil:
		danger = "zorilla slurm puts scripts and programs from its jobs into your project"
	case inPlace:
		danger = "--out . puts files from the workers into your project, where your programs may load them"
	case len(s.ReversePorts) > 0:
		danger = fmt.Sprintf("--share lets the workers send anything to the server at port %d, which may accept commands", s.ReversePorts[0])
	}

	const trustGuests = "if you trust all guests with your account, add %s; otherwise remove %s"
	switch {
	case danger == "":
		return "", nil
	case s.Guests && s.Pool != nil:
		return "", hint.Errorf(&TrustError{danger, "any guest"}, trustGuests, "trust_guests=True", "guests=True")
	case s.Guests:
		return "", hint.Errorf(&TrustError{danger, "any guest"}, trustGuests, "--trust-guests", "--guests")
	case !sandboxed:
		return "", nil
	case s.Pool == nil:
		return danger + "; the sandbox does not protect you from that", nil
	case !s.Pool.TrustWorkers:
		return "", hint.Errorf(&TrustError{danger, "a sandboxed call"},
			"if you trust the calls with your account, add trust_workers=True; otherwise use zorilla run --sandbox, which returns only files")
	}
	return "", nil
}

// decideGuests keeps a job away from guests if they would all refuse it. Otherwise it tells the user about
// the risks of running the job at guests.
func (r *resolver) decideGuests() {
	j := r.job
	if !j.Guests {
		return
	}

	if refusal := j.refusalOfGuests(); refusal != nil {
		j.Guests = false
		j.Warnings = append(j.Warnings, "the job runs only at your own sites, because guests do not allow "+refusal.Feature.String())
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
