package workload

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// If a job has a sandbox, its project is not trusted. The content of the project must then not make this process
// run a program, send a file from outside the project, or send a variable. Only the Spec can request those.

// sandboxBoundary returns the boundary of a job that has a sandbox, or whose site has one. Dir is [Job].Dir.
func sandboxBoundary(spec *FullSpec, dir string) (b project.Boundary) {
	switch {
	case spec.Batch != nil && spec.Batch.Script.Submitted != nil:
		b.Dir = spec.Batch.Script.Submitted.Root
		for _, readOnly := range spec.Batch.ReadOnly {
			b.Grant(readOnly)
		}
	case spec.Project == NoProject:
		b = project.BoundaryOf(dir, "")
	default:
		b = project.BoundaryOf(dir, spec.Project)
	}

	for _, in := range spec.Inputs {
		if file := format.PathIn(dir, in.Src); !in.IsRemote() && !b.Leaves(file) {
			b.Grant(file)
		}
	}
	if spec.Batch == nil { // otherwise a program has written the command
		nameTypedFiles(&b, dir, spec.Command)
	}

	return b
}

// pathInLine matches a part of a word or shell command line that may be a path.
var pathInLine = lazyregexp.New(`[^\s=;&|<>()'"]+`)

// nameTypedFiles lets this process read the files of the user's command. A program of an environment stands for that
// environment. The project may have supplied a link, so its target does not count.
func nameTypedFiles(b *project.Boundary, dir string, words []string) {
	for _, word := range slices.Concat(words, pathInLine.FindAllString(strings.Join(words, " "), -1)) {
		file := format.PathIn(dir, word)
		if rest, ok := strings.CutPrefix(word, "~/"); ok {
			home, _ := os.UserHomeDir() // without a home directory, the file does not exist
			file = filepath.Join(home, rest)
		}
		if prefix := filepath.Join(file, "..", ".."); filepath.Base(filepath.Dir(file)) == "bin" && envdir.IsPrefix(envdir.Entries(prefix)) {
			file = prefix
		}

		info, err := os.Lstat(file)
		if err == nil && info.Mode()&os.ModeSymlink == 0 && !b.Leaves(file) {
			b.Name(file)
		}
	}
}

// hasListInProject reports whether the values of a parameter are read from a list in the untrusted project.
func (r *resolver) hasListInProject(p *tasks.Param) bool {
	flags := r.spec.Grid
	prefix := p.Name + "=@"
	if p.Name == "" {
		flags = r.spec.Each
		prefix = "@"
	}
	return slices.ContainsFunc(flags, func(text string) bool {
		name, isList := strings.CutPrefix(text, prefix)
		_, isAtSite := sites.ParsePath(name)
		return isList && !isAtSite && name != "-" && r.boundary.Contains(r.job.Path(name))
	})
}

// trustValues extends the boundary by the values of --each that the user has chosen, and by the names that differ from
// those only in their ends, such as x.bam for x.fq. A value counts as one path, because a download may have chosen the
// name of a file that a pattern matches.
func (r *resolver) trustValues() error {
	j := r.job
	if !j.Untrusted || j.Sweep == nil {
		return nil
	}

	typed := j.Sweep
	if r.spec.Foreign && r.named != nil { // the other values come from the record
		typed = r.named
	}
	for _, p := range typed.Params {
		if p.Name != "" || j.SiteValues.FromSite(&p) || r.hasListInProject(&p) {
			continue
		}
		for _, value := range p.Values {
			file, err := filepath.Abs(j.ValuePath(value))
			if err != nil {
				return err
			}
			r.boundary.Type(file)
			if stem := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)); stem != "" && !disk.IsInside(file, r.boundary.Dir) {
				r.boundary.TypePattern(filepath.Dir(file), stem, "")
			}
		}
	}
	return nil
}

// checkTypedLinks refuses the paths of the Spec that an untrusted project redirects with a link. Package project
// handles the arguments of the command.
func (r *resolver) checkTypedLinks() error {
	j := r.job
	c := r.command
	if !j.Untrusted {
		return nil
	}

	files := []string{c.Script, r.spec.Stdin, r.image.Path}
	if !c.Site {
		files = append(files, c.App)
	}
	for _, in := range r.spec.Inputs {
		if !in.IsRemote() {
			files = append(files, in.Src)
		}
	}
	if j.Sweep != nil && j.Sweep.Each() >= 0 {
		files = append(files, j.Sweep.Params[j.Sweep.Each()].Values...)
	}

	for _, file := range files {
		if file == "" {
			continue
		}
		if err := r.boundary.CheckLink(j.Path(file)); err != nil {
			return err
		}
	}

	namesSubdirectory := filepath.IsLocal(r.spec.Out) && filepath.Clean(r.spec.Out) != "."
	if j.InPlace && namesSubdirectory {
		return hint.Errorf(fmt.Errorf("--out %s: a symbolic link leads back to the current directory", r.spec.Out),
			"remove the link, or write --out . to let the sandbox change your files")
	}
	if out := j.Path(cmp.Or(j.Out, project.RunsDir)); r.boundary.Leaves(out) {
		return hint.Errorf(fmt.Errorf("%s is a symbolic link that leads out of the project, so it cannot hold the results of a sandbox", out),
			"remove the link, or choose a directory with --out DIR")
	}
	return nil
}

// interpreterArgs returns the arguments that the first line of a script has added to the command. They do not
// count as typed by the user.
func (r *resolver) interpreterArgs() (args []string) {
	c := r.command
	if c.Script == "" {
		return nil
	}
	added := slices.Clone(c.Args[:max(0, slices.Index(c.Args, c.Script))])
	return slices.DeleteFunc(added, func(word string) bool { return slices.Contains(r.spec.Command, word) })
}

// allowedStdin returns the path of the file that a job script names as its standard input. It returns an error if
// the script must not choose that file.
func (r *resolver) allowedStdin(name string) (string, error) {
	if name == "" || name == os.DevNull {
		return name, nil
	}
	file, err := filepath.Abs(r.job.Path(name))
	if err != nil {
		return "", err
	}
	real := project.Real(file)
	if err := cmp.Or(r.boundary.Check(real), r.job.Secrets.Check(file)); err != nil {
		return "", fmt.Errorf("the standard input of the job script: %w", err)
	}

	if r.job.Untrusted {
		return real, nil // a background session must open the same file
	}
	return name, nil
}

// dropNames removes the script's queue, account and other options, which would become settings of the pilots. They could
// charge any of the user's accounts, or run a program outside the sandbox.
func (s *scriptFile) dropNames() {
	keys := map[gat.NameKind]string{gat.QueueName: "queue", gat.AccountName: "account", gat.ProjectName: "account", gat.ConstraintName: "constraint"}
	s.Names = slices.DeleteFunc(s.Names, func(n gat.Name) bool {
		setting := "SITE.native=OPTION"
		switch {
		case n.Kind == gat.OptionName:
			setting = "SITE.native=" + n.Value
		case keys[n.Kind] != "":
			setting = "SITE." + keys[n.Kind] + "=" + n.Value
		}

		s.warn(hint.Add("the %s %s is left out, because it would act outside the sandbox", "if you trust it, add --set %s"),
			n.Kind, n.Value, usershell.Quote(setting))
		return true
	})
}

// userEnv returns the variables of --env, as K=V. Unlike Job.Env, the result has none that a directive sets.
func (s *FullSpec) userEnv() []string {
	if s.Batch != nil {
		return s.Batch.UserEnv
	}
	env, _ := ExpandEnv(s.Env) // an earlier step has reported the error
	return env
}

// distrust applies the boundary of an untrusted project to a query for packages. With --build, it warns instead.
func (r *resolver) distrust(query *software.Options) error {
	j := r.job
	switch {
	case !j.Untrusted:
		return nil
	case query.Build:
		j.Warnings = append(j.Warnings, hint.Add("--build lets the project and its packages run code on this machine, outside the sandbox",
			"remove --build unless you trust them"))
		return nil
	}

	query.Untrusted = r.boundary
	for _, kv := range r.spec.userEnv() {
		if name, value, _ := strings.Cut(kv, "="); value == os.Getenv(name) {
			query.GrantedVariables = append(query.GrantedVariables, name)
		}
	}

	if file := format.PathIn(cmp.Or(query.Dir, "."), query.Choice); query.Choice != "" && exists(file) {
		if err := r.boundary.CheckLink(file); err != nil {
			return fmt.Errorf("--packages: %w", err)
		}
		query.Untrusted.Grant(file)
	}
	return nil
}
