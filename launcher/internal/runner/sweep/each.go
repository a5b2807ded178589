package sweep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging"
)

// eachFiles lists the local files that the values of --each name.
type eachFiles struct {
	job    *workload.Job
	own    map[string]ownFile // the files that are sent only to their own tasks, by the value that names them
	shared map[string]string  // for the files that every task gets, the argument that refers to the file, by value
}

// An ownFile is a file or directory that is sent only to the tasks whose --each value names it.
type ownFile struct {
	src string // path on this machine
	arg string // argument that refers to the file in the worker's command
	at  string // path in the worker's working directory
}

// find determines which values of --each name a local file or directory.
func (e *eachFiles) find() error {
	i := e.job.Sweep.Each()
	if i < 0 {
		return nil
	}

	e.own = make(map[string]ownFile)
	for _, value := range e.job.Sweep.Params[i].Values {
		switch _, err := os.Stat(e.job.Path(value)); {
		case err == nil:
			if f := e.add(value); f.at != "" {
				e.own[value] = f
			}
		case !errors.Is(err, fs.ErrNotExist) && filepath.IsLocal(value):
			return fmt.Errorf("--each: %w", err)
		}
	}
	return nil
}

// add returns the placement of the file that value names, and adds the file to the project. A file below the command's
// directory keeps its relative path. Any other file is placed next to the program.
func (e *eachFiles) add(value string) ownFile {
	if p := e.job.Project; p != nil {
		arg, at := p.Args.AddPerTask(value)
		return ownFile{src: e.job.Path(value), arg: arg, at: at}
	}

	f := ownFile{src: e.job.Path(value), arg: value, at: path.Clean(filepath.ToSlash(value))}
	if !filepath.IsLocal(value) {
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

	e.shared = make(map[string]string)
	for value, f := range e.own {
		if e.job.Project.Contents.Shared(f.at) {
			e.shared[value] = f.arg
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
	return e.shared[value], ""
}

// inputsOf returns the inputs that place a task's file, and the related files that the project sends with it.
func (e *eachFiles) inputsOf(f ownFile) []staging.Input {
	list := []staging.Input{{Src: f.src, Dst: path.Clean(f.at)}}
	if p := e.job.Project; p != nil {
		for _, name := range p.Contents.Companions(f.at) {
			list = append(list, staging.Input{Src: filepath.Join(f.src, "..", name), Dst: path.Join(path.Dir(f.at), name)})
		}
	}
	return list
}

// outsideOf returns the tasks' files that are outside the project's root, keyed by the name of their task's directory.
func (e *eachFiles) outsideOf(root string) map[string]project.Place {
	list := e.job.Sweep
	places := make(map[string]project.Place)
	for i := 0; len(e.own) > 0 && i < list.Count(); i++ {
		f := e.own[valueOf(list, i)]
		if _, err := os.Lstat(filepath.Join(root, f.at)); err != nil {
			abs, _ := filepath.Abs(f.src)
			places[tasks.Name(list.Number(i))] = project.Place{At: f.at, Path: project.Real(abs)}
		}
	}
	return places
}

// sources returns the local paths of the tasks' files, keyed by the name of their task's directory.
func (e *eachFiles) sources() map[string]string {
	list := e.job.Sweep
	sources := make(map[string]string)
	for i := 0; len(e.own) > 0 && i < list.Count(); i++ {
		if f, ok := e.own[valueOf(list, i)]; ok {
			abs, _ := filepath.Abs(f.src)
			sources[tasks.Name(list.Number(i))] = project.Real(abs)
		}
	}
	return sources
}

// valueOf returns the value of --each for the task with the given index.
func valueOf(list *tasks.Sweep, index int) string { return list.Values(index)[list.Each()] }
