package workload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Isolation returns the job as [isolation.Decide] sees it at a site. The job has the network that the user has chosen.
func (j *Job) Isolation(site string) isolation.Job {
	p := wire.Program{
		WorkerOptions: j.WorkerOptions,
		Packages:      j.Packages.Wire(),
		Network:       j.Network,
		ReversePorts:  &wire.ReversePorts{Ports: j.ReversePorts},
		Channel:       j.Channel != "",
		Once:          j.Once,
		GPUs:          uint32(j.GPUs),
		Memory:        j.Memory,
	}
	if j.Script != nil {
		p.Script = &j.Script.Script
	}

	job := isolation.JobOf(&p, site)
	job.Sweep = j.Sweep != nil
	return job
}

// refusalOfGuests returns the reason why no guest would run the job, or nil.
func (j *Job) refusalOfGuests() *isolation.Refusal {
	_, err := isolation.Decide(j.Isolation(wire.AllGuests), isolation.HostWith(wire.SandboxFull), isolation.GuestPolicy(false, isolation.Limits{}))
	if refusal, ok := errors.AsType[*isolation.Refusal](err); ok && refusal.Cause == isolation.DeniedByOwner {
		return refusal
	}
	return nil
}

// findSoftware sets Job.Software, which is the only way in which the launcher adds software to a sandbox. It lists the
// directories of --env, of the terminal's search paths, and of the user's own environments.
func findSoftware(r *resolver) error {
	j := r.job
	if !j.Untrusted || r.hasImage() {
		return nil
	}

	env := j.Env
	if j.Script != nil { // the directives of a script can set variables too
		env = r.spec.userEnv()
	}
	dirs := searchpath.SoftwareDirs(env)
	for _, entry := range j.SearchPaths {
		if filepath.IsAbs(entry.Dir) {
			dirs = append(dirs, entry)
		}
	}

	if r.boundary.Contains(r.boundary.Dir) { // the links in the home directory are the user's own
		j.UntrustedDir = r.boundary.Dir
		all := slices.Concat(dirs, searchpath.SoftwareDirs(os.Environ())) // a pilot on this machine has the terminal's variables
		if err := checkSoftwareLinks(r.boundary, all); err != nil {
			return err
		}
	}

	for _, layer := range j.Packages {
		if !layer.InPlace() {
			continue
		}
		dirs = append(dirs, searchpath.SoftwareDirs(install.Environ(nil, layer.Env))...)
		for _, link := range layer.Links {
			dirs = append(dirs, wire.SearchDir{Variable: "link", Dir: link.Target})
		}
	}

	s := j.Script
	namesEnvironment := s != nil && s.Submitted != nil && s.Submitted.Environment != ""
	if namesEnvironment && isUsersEnvironment(r, s.Submitted.Environment) {
		prefix := s.Submitted.Environment
		dirs = append(dirs, wire.SearchDir{Variable: "VIRTUAL_ENV", Dir: prefix}, wire.SearchDir{Variable: "PATH", Dir: prefix + "/bin"})
	}
	j.Software = dirs
	return nil
}

// checkSoftwareLinks returns an error if a link of an untrusted project leads one of the directories to other files.
// A sandbox would silently lack that directory. The environment that the user has activated may be such a link.
func checkSoftwareLinks(b project.Boundary, dirs []wire.SearchDir) error {
	for _, entry := range dirs {
		isActive := func(name string) bool { return os.Getenv(name) != "" && disk.IsInside(os.Getenv(name), entry.Dir) }
		if isActive("VIRTUAL_ENV") || isActive("CONDA_PREFIX") {
			continue
		}
		if err := b.CheckLink(entry.Dir); err != nil {
			return fmt.Errorf("%s: %w", entry.Variable, err)
		}
	}
	return nil
}

// isUsersEnvironment reports whether the user has activated the environment in the directory prefix, or trusts the
// project that names it.
func isUsersEnvironment(r *resolver, prefix string) bool {
	untrusted := r.boundary.Tools(nil).Project
	return untrusted == nil || untrusted.IsUsers(filepath.Join(prefix, "bin", "python"))
}
