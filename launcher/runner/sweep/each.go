package sweep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// eachFiles lists the local files that the values of --each and the cells of --table name.
type eachFiles struct {
	job    *workload.Job
	own    map[string]ownFile // the files that are sent only to their own tasks, by the value that names them
	shared map[string]ownFile // the files that every task gets, likewise

	outside string // see [kind.Traits].OwnOutside
}

// An ownFile is a file or directory that is sent only to the tasks that have a value which names it.
type ownFile struct {
	src string // path on this machine
	arg string // argument that refers to the file in the worker's command
	at  string // path in the worker's working directory

	secrets []string // see [project.Secrets.LeftIn]
}

// namesFiles reports whether the values of a sweep can name files.
func namesFiles(s *tasks.Sweep) bool {
	return slices.ContainsFunc(s.Params, func(p tasks.Param) bool { return p.NamesFiles() })
}

// find determines which values name a local file or directory. It returns an error if a task that may run uses a file
// that its value must not select.
func (e *eachFiles) find(command *tasks.Command, mayRun func(index int) bool) error {
	e.own = make(map[string]ownFile)
	projectDir := e.projectDir()
	var outside []string

	for i, p := range e.job.Sweep.Params {
		if !p.NamesFiles() {
			continue
		}

		isUsed := command.Uses(i)
		refused := make(map[string]bool)
		for _, value := range p.Values {
			_, isKnown := e.own[value]
			if isKnown || refused[value] || e.job.SiteValues.IsOfSite(&p, value) {
				continue
			}
			file, err := e.fileOf(value, p.Column)
			if err != nil && isUsed {
				return err
			}
			if err == nil && file == "" {
				continue
			}

			// The user may never have looked at a column that the command does not use.
			isOutside := err != nil || !projectDir.Allows(file)
			isSkipped := !isUsed && (isOutside || !project.IsReadable(file))
			if isSkipped || e.job.Secrets.Check(file) != nil {
				refused[value] = true
				continue
			}

			f := e.add(value)
			if f.at == "" {
				continue
			}
			e.leaveSecrets(&f)
			e.own[value] = f
			if isOutside {
				outside = append(outside, f.realPath())
			}
		}

		if err := e.reportRefused(i, isUsed, refused, mayRun); err != nil {
			return err
		}
	}

	slices.Sort(outside)
	e.outside = project.DescribeFiles(project.Resolved(e.job.Path(".")), slices.Compact(outside))
	return e.checkPlaces()
}

// leaveSecrets finds the secrets that stay behind if a task's file is a directory.
func (e *eachFiles) leaveSecrets(f *ownFile) {
	f.secrets = e.job.Secrets.LeftIn(f.src)
	e.job.Project.SendsWithout(f.src, f.secrets)
	for _, name := range f.secrets {
		e.job.OwnSecrets = append(e.job.OwnSecrets, filepath.Join(f.realPath(), filepath.FromSlash(name)))
	}
}

// projectDir returns the boundary that separates the files of the project from the others.
func (e *eachFiles) projectDir() project.Boundary {
	if p := e.job.Project; p != nil {
		return project.BoundaryOf(filepath.Join(p.Root, filepath.FromSlash(p.Dir)), "")
	}
	return project.BoundaryOf(project.Resolved(e.job.Path(".")), "")
}

// reportRefused reports the first task that may run, and whose value of a parameter is refused. That is an
// error if the command uses the parameter. Otherwise it is a warning, because the program may read the sheet itself.
func (e *eachFiles) reportRefused(param int, isUsed bool, refused map[string]bool, mayRun func(index int) bool) error {
	list := e.job.Sweep
	for index := 0; len(refused) > 0 && index < list.Count(); index++ {
		value := list.Values(index)[param]
		if !refused[value] || !mayRun(index) {
			continue
		}
		if isUsed {
			return fmt.Errorf("a task's input %q: %w", value, e.job.Secrets.Check(e.job.ValuePath(value)))
		}

		name := list.Params[param].Name
		text := fmt.Sprintf("the command does not use the column %s, so it sends no secret, no unreadable file and no file from outside the project, such as %q", name, value)
		advice := fmt.Sprintf("if the tasks need such a file, add {%s} to the command, or send the file with --input", name)
		e.job.Warnings = append(slices.Clip(e.job.Warnings), hint.Add(text, advice))
		break
	}
	return nil
}

// fileOf returns the path of the local file that a value names, or "" if the value is text. It returns an error if the
// file is outside the boundary of a sandbox.
func (e *eachFiles) fileOf(value string, isCell bool) (string, error) {
	if _, isLine := e.job.Lines[value]; isLine && strings.Contains(value, " ") {
		return "", nil // the shell does not take the whole line for one path
	}

	file := e.job.ValuePath(value)
	info, err := os.Stat(file)
	isUnreachable := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ELOOP)
	switch {
	case isUnreachable && filepath.IsLocal(value):
		return "", fmt.Errorf("a task's input: %w", err)
	case err != nil: // the value is text, which may be too long for a file name
		return "", nil
	case e.job.History.HasResults() && e.job.History.IsResult(project.Resolved(file)): // a fresh run would not find it
		return "", nil
	case isCell && !e.isInput(file, info):
		return "", nil
	case info.IsDir() && e.job.Project != nil && project.Resolved(file) == e.job.Project.Root: // all tasks get it
		return "", nil
	}

	// The system resolves ".." after links, and package project before them.
	for _, name := range []string{file, filepath.Clean(file)} {
		if boundary := e.job.Boundary; !boundary.Admits(name) {
			return "", fmt.Errorf("a task's input %q: %w", value, boundary.Check(name))
		}
	}
	return file, nil
}

// isInput reports whether an existing file that a cell names is an input. Cells such as "/", ".." and "/dev/null" are
// treated like any other argument.
func (e *eachFiles) isInput(file string, info fs.FileInfo) bool {
	dir := project.Resolved(e.job.Path("."))
	if info.IsDir() && disk.IsInside(project.Resolved(file), dir) {
		return false
	}
	if p := e.job.Project; p != nil {
		dir = p.Root
	}
	return (info.IsDir() || info.Mode().IsRegular()) && !project.BelongsToHost(dir, file)
}

// checkPlaces returns an error if two files of one task have the same path on the worker. A project prevents that.
func (e *eachFiles) checkPlaces() error {
	for i := 0; e.job.Project == nil && len(e.own) > 0 && i < e.job.Sweep.Count(); i++ {
		sources := make(map[string]string)
		for _, f := range e.of(i) {
			if other, ok := sources[f.at]; ok && project.Resolved(other) != project.Resolved(f.src) {
				err := fmt.Errorf("task %d would get both %s and %s as %s", e.job.Sweep.Number(i), other, f.src, f.at)
				return hint.Errorf(err, "remove --dir none")
			}
			sources[f.at] = f.src
		}
	}
	return nil
}

// of returns the own files of the task with the given index.
func (e *eachFiles) of(index int) (files []ownFile) {
	for _, value := range e.job.Sweep.FileValues(index) {
		if f, ok := e.own[value]; ok {
			files = append(files, f)
		}
	}
	return files
}

// add returns the placement of the file that value names, and adds the file to the project. A file below the command's
// directory keeps its relative path. Any other file is placed next to the program.
func (e *eachFiles) add(value string) ownFile {
	if p := e.job.Project; p != nil {
		arg, at := p.Args.AddPerTask(value)
		return ownFile{src: e.job.ValuePath(value), arg: arg, at: at}
	}

	f := ownFile{src: e.job.ValuePath(value), arg: value, at: path.Clean(filepath.ToSlash(value))}
	if !filepath.IsLocal(value) || strings.HasPrefix(value, "~/") {
		f.arg = filepath.Base(value)
		f.at = f.arg
	}
	return f
}

// dropShared moves the files that every task already gets with the scanned project from e.own to e.shared.
func (e *eachFiles) dropShared() {
	if e.job.Project == nil || e.job.Submitted() { // the project of an sbatch job is scanned while the job runs
		return
	}

	e.shared = make(map[string]ownFile)
	for value, f := range e.own {
		if e.job.Project.Contents.Shared(f.at) {
			e.shared[value] = f
			delete(e.own, value)
		}
	}
}

// place returns the command argument and the worker's path for the file that a value names. The path is empty unless
// the file is sent only to that value's tasks. It implements [tasks.Command.Own].
func (e *eachFiles) place(value string) (arg, at string) {
	if f, ok := e.own[value]; ok {
		return f.arg, f.at
	}
	return e.shared[value].arg, ""
}

// file returns the file that a value names, whether or not every task gets it.
func (e *eachFiles) file(value string) (ownFile, bool) {
	if f, ok := e.own[value]; ok {
		return f, true
	}
	f, ok := e.shared[value]
	return f, ok
}

// copyOf returns the inputs that place a task's file, and the related files that the project sends with it.
func (e *eachFiles) copyOf(f ownFile) *inputs.OwnCopy {
	list := []staging.Input{{Src: f.src, Dst: path.Clean(f.at)}}
	if p := e.job.Project; p != nil {
		for _, name := range p.Contents.Companions(f.at) {
			list = append(list, staging.Input{Src: filepath.Join(f.src, "..", name), Dst: path.Join(path.Dir(f.at), name)})
		}
	}
	return &inputs.OwnCopy{Inputs: list, Secrets: f.secrets}
}

// sharedOf returns the files that the given tasks name and that every task gets, by value.
func (e *eachFiles) sharedOf(run []wire.Range) map[string]*inputs.OwnCopy {
	files := make(map[string]*inputs.OwnCopy)
	for _, r := range run {
		for index := r.First; len(e.shared) > 0 && index < r.First+r.Count; index++ {
			for _, value := range e.job.Sweep.FileValues(int(index)) {
				if f, ok := e.shared[value]; ok && files[value] == nil {
					files[value] = e.copyOf(f)
				}
			}
		}
	}
	return files
}

// outsideOf returns the tasks' files that are outside the project's root, keyed by the name of their task's directory.
func (e *eachFiles) outsideOf(root string) map[string][]project.Place {
	list := e.job.Sweep
	places := make(map[string][]project.Place)
	for i := 0; len(e.own) > 0 && i < list.Count(); i++ {
		name := tasks.Name(list.Number(i))
		for _, f := range e.of(i) {
			if _, err := os.Lstat(filepath.Join(root, f.at)); err != nil {
				places[name] = append(places[name], project.Place{At: f.at, Path: f.realPath()})
			}
		}
	}
	return places
}

// sources returns the local paths of the tasks' files, keyed by the name of their task's directory.
func (e *eachFiles) sources() map[string][]string {
	list := e.job.Sweep
	sources := make(map[string][]string)
	for i := 0; len(e.own) > 0 && i < list.Count(); i++ {
		name := tasks.Name(list.Number(i))
		for _, f := range e.of(i) {
			sources[name] = append(sources[name], f.realPath())
		}
	}
	return sources
}

// realPath returns the file's absolute path on this machine, without symbolic links.
func (f ownFile) realPath() string {
	abs, _ := filepath.Abs(f.src) // the file exists, so the current directory does
	return project.Real(abs)
}
