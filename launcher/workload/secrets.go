package workload

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// newSecrets returns [Job].Secrets. Package project adds the paths in the command.
func (r *resolver) newSecrets() project.Secrets {
	inputs := r.job.localInputs()
	if batch := r.spec.Batch; batch != nil {
		inputs = append(inputs, batch.ReadOnly...)
	}
	secrets := project.NewSecrets(r.startDir(), r.target.OwnDirs, inputs)

	// Only a Go program adds sites to a local session, and it has neither a pool nor sbatch.
	mayGetSites := r.target.MoreSites && r.spec.Pool == nil && r.spec.Batch == nil
	if r.isLocalAndTrusted() && !mayGetSites {
		secrets.StayHere()
	}
	return secrets
}

// isLocalAndTrusted reports whether all present sites of the job are this machine, and none has a sandbox.
func (r *resolver) isLocalAndTrusted() bool { return !r.target.Remote && !r.job.Untrusted }

// findSecretReads finds the secrets that the started program reads. It returns those that the workers get, as paths for
// [project.Project.Script]. The others fail [project.Project.CheckSecrets], unless the command names them.
func (r *resolver) findSecretReads(p *project.Project) []string {
	j := r.job
	program := literals.Program{Calls: r.calls, Scripts: r.startedScripts(), Root: p.Root, MayRead: r.boundary.MayRead, IsResult: p.IsResult}
	r.describeArguments(&program)
	switch {
	case r.spec.Pool != nil:
		program.Module = r.spec.Pool.Main
	case r.spec.Batch != nil:
		program.SamePath = true
		if c := r.batchArguments(); c != nil {
			program.Calls = slices.Concat(program.Calls, c.Calls())
			program.Scripts = slices.Concat(program.Scripts, c.ScriptsIn(j.Dir).Run)
		}
	case !j.SiteValues.ListAtSite || r.command.Lines == nil: // a site's commands must not select variables
		program.Line = r.command.ShellLine()
	}
	r.findInProgram(p, program)
	j.Appended = r.read.Appended
	j.MayRenameDir = r.read.MayRenameDir
	_, j.ReadsPythonPath = r.read.Variables["PYTHONPATH"]
	secrets := p.Reads(r.read)

	var provided []string
	for _, file := range secrets {
		isInput := slices.ContainsFunc(j.Secrets.Inputs, func(src string) bool { return disk.IsInside(src, project.Real(file)) })
		isReplaced := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Dst != "" && filepath.Join(r.startDir(), in.Dst) == file })
		switch {
		case isReplaced:
			p.Forget(file)
		case isInput && !disk.IsInside(p.Root, file): // the program must find it at the same relative path
			provided = append(provided, file)
		case !isInput && r.isLocalAndTrusted():
			provided = append(provided, file)
			r.keepToPresentSites()
		}
	}
	return p.Provide(provided)
}

// maxOwnScripts limits the tasks' own scripts that are searched for secrets.
const maxOwnScripts = 200

// startedScripts returns the local files that the command runs or sources, including those of single tasks.
func (r *resolver) startedScripts() []string {
	j := r.job
	scripts := slices.Clip(j.Scripts.Run)
	if j.EachHasScripts && j.Sweep.Each() >= 0 {
		values := j.Sweep.Params[j.Sweep.Each()].Values
		for _, value := range values[:min(len(values), maxOwnScripts)] {
			scripts = append(scripts, project.Resolved(j.ValuePath(value)))
		}
	}
	return scripts
}

// keepToPresentSites keeps the job away from the sites that are added to its session later.
func (r *resolver) keepToPresentSites() {
	if r.job.Secrets.Local || len(r.job.Sites) > 0 {
		return
	}
	for _, site := range r.target.PackageSites {
		r.job.Sites = append(r.job.Sites, site.Name)
	}
}

// typeMatches lets the patterns of --each select secrets, because the user has typed them.
func (r *resolver) typeMatches() error {
	j := r.job
	if j.Sweep == nil || j.Sweep.Each() < 0 || r.spec.Foreign {
		return nil
	}
	dir, err := filepath.Abs(j.Path("."))
	if err != nil {
		return err
	}
	absolute := func(value string) string {
		if !filepath.IsAbs(value) && !strings.HasPrefix(value, "~/") {
			return filepath.Join(dir, value)
		}
		return filepath.Clean(j.ValuePath(value))
	}

	for _, pattern := range r.spec.Each {
		switch {
		case pattern == "-", strings.HasPrefix(pattern, "@"): // a list
		case strings.ContainsAny(pattern, "*?[{"):
			base, _ := doublestar.SplitPattern(filepath.ToSlash(pattern))
			j.Secrets.TypeDir(absolute(base + "/"))
		default:
			j.Secrets.Type(absolute(pattern))
		}
	}

	if p := j.Sweep.Params[j.Sweep.Each()]; !p.Listed {
		for _, value := range p.Values {
			j.Secrets.TypeMatch(absolute(value))
		}
	}
	return nil
}

// checkInterpreterArgs refuses a placeholder in the first line of a script. With typed values, its argument would count
// as typed.
func (r *resolver) checkInterpreterArgs() error {
	args := r.interpreterArgs()
	i := slices.IndexFunc(args, r.job.Sweep.HasPlaceholder)
	if i < 0 {
		return nil
	}
	err := fmt.Errorf("the first line of %s has a placeholder in %q", r.command.Script, args[i])
	return hint.Errorf(err, "write the interpreter and its arguments in the command")
}
