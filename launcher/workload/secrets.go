package workload

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// newSecrets returns [Job].Secrets. Package project adds the paths in the command.
func (r *resolver) newSecrets() project.Secrets {
	inputs := r.job.localInputs()
	if batch := r.spec.Batch; batch != nil {
		inputs = append(inputs, batch.ReadOnly...)
	}
	return project.NewSecrets(r.startDir(), r.target.OwnDirs, inputs)
}

// typeMatches lets the patterns of --each select secrets, because the user has typed them.
func (r *resolver) typeMatches() error {
	j := r.job
	if j.Sweep == nil || j.Sweep.Each() < 0 {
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
