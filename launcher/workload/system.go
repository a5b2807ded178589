package workload

import (
	"cmp"
	"fmt"
	"os/exec"
	"runtime"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A SystemError reports that the workers on this machine cannot provide a feature, because it does not run Linux.
type SystemError struct {
	Feature string // a flag, or a short description
	System  string // "macOS" or "Windows"
	instead string // what to do other than using Linux; may be empty
}

func (e *SystemError) Error() string {
	advice := "add --site with a host that runs Linux"
	if e.instead != "" {
		advice = e.instead + ", or " + advice
	}
	return hint.Add(e.problem(), advice)
}

func (e *SystemError) problem() string {
	return fmt.Sprintf("workers on %s do not support %s", e.System, e.Feature)
}

// system returns the GOOS of this machine.
func (t *Target) system() string { return cmp.Or(t.System, runtime.GOOS) }

// unsupportedAt returns the first feature of the job, as far as it is resolved, that a local site lacks, or nil.
func (r *resolver) unsupportedAt(site software.Site) *SystemError {
	system := map[string]string{"darwin": "macOS", "windows": "Windows"}[r.target.system()]
	if system == "" {
		return nil
	}

	j := r.job
	spec := &r.spec
	onWindows := system == "Windows"
	for _, f := range []struct {
		lacks            bool
		feature, instead string
	}{
		{spec.Sandbox || site.Sandbox, "--sandbox", ""},
		{spec.Image != "", "--image", ""},
		{spec.Network == wire.NetworkJob, "--network job", "use --network host"},
		{onWindows && r.script != nil, "job scripts", ""},
		{onWindows && j.Script != nil, "the variables of a scheduler", "give each a default, as in ${SLURM_JOB_ID:-$$}"},
		{onWindows && spec.Pool != nil, "the Python pool", ""},
		{onWindows && len(spec.With)+len(site.With) > 0, "--with", "install the package yourself"},
		{onWindows && j.Once != nil, "mpirun and --once", ""},
		{onWindows && j.ShellLine && !hasShell(), "shell command lines without sh on the PATH", "put cmd /c before the line"},
		{onWindows && len(j.Packages.UsedAt(site.Name).ToInstall()) > 0, "installing packages", "activate an environment that has them and add --packages none"},
	} {
		if f.lacks {
			return &SystemError{Feature: f.feature, System: system, instead: f.instead}
		}
	}
	return nil
}

func hasShell() bool {
	_, err := exec.LookPath("sh")
	return err == nil
}

// checkSystem removes a local site from the job if its system lacks a feature. It returns a [*SystemError] if the job
// has no other site.
func (r *resolver) checkSystem() error {
	j := r.job
	var usable []string
	var refusal *SystemError
	for _, site := range r.target.PackageSites {
		if site.Name == wire.AllGuests || !j.AllowsSite(site.Name) {
			continue
		}
		if err := r.unsupportedAt(site); site.Local && err != nil {
			refusal = err
		} else {
			usable = append(usable, site.Name)
		}
	}

	switch {
	case refusal == nil:
		return nil
	case len(usable) == 0:
		return refusal
	}

	j.Sites = usable
	j.Warnings = append(j.Warnings, "the job runs only at the other sites, because "+refusal.problem())
	r.target.PackageSites = slices.DeleteFunc(slices.Clone(r.target.PackageSites), func(s software.Site) bool {
		return s.Local && !j.AllowsSite(s.Name)
	})
	return nil
}
