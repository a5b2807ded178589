package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging"
)

// An ownFile is a file or directory that is sent only to the tasks whose --each value names it.
type ownFile struct {
	src string // path on this machine
	arg string // argument that refers to the file in the worker's command
	at  string // path in the worker's working directory
}

// findFiles determines which values of --each name a local file or directory.
func (s *sweepRun) findFiles() error {
	i := s.tasks.Each()
	if i < 0 {
		return nil
	}
	s.files = make(map[string]ownFile)
	for _, value := range s.tasks.Params[i].Values {
		switch _, err := os.Stat(s.j.job.Path(value)); {
		case err == nil:
			if f := s.ownFile(value); f.at != "" {
				s.files[value] = f
			}
		case !errors.Is(err, fs.ErrNotExist) && filepath.IsLocal(value):
			return fmt.Errorf("--each: %w", err)
		}
	}
	return nil
}

// ownFile returns the placement of the file that value names. A file below the command's directory keeps
// its relative path. Any other file is placed next to the program.
func (s *sweepRun) ownFile(value string) ownFile {
	if p := s.j.job.Project; p != nil {
		arg, at := p.Args.AddPerTask(value)
		return ownFile{src: s.j.job.Path(value), arg: arg, at: at}
	}
	f := ownFile{src: s.j.job.Path(value), arg: value, at: path.Clean(filepath.ToSlash(value))}
	if !filepath.IsLocal(value) {
		f.arg = filepath.Base(value)
		f.at = f.arg
	}
	return f
}

// dropShared removes from s.files the files that every task already gets with the project, and records
// them in s.shared.
func (s *sweepRun) dropShared() {
	s.shared = make(map[string]string)
	for value, f := range s.files {
		if s.j.job.Project.Contents.Shared(f.at) {
			s.shared[value] = f.arg
			delete(s.files, value)
		}
	}
}

// own returns the command argument and the worker's path for the file that an --each value names. The path
// is empty unless the file is sent only to that value's tasks. It implements [tasks.Command.Own].
func (s *sweepRun) own(value string) (arg, at string) {
	if f, ok := s.files[value]; ok {
		return f.arg, f.at
	}
	return s.shared[value], ""
}

// inputsOf returns the inputs that place a task's --each file, and the related files that the project
// sends with it, below dir.
func (s *sweepRun) inputsOf(f ownFile, dir string) []staging.Input {
	list := []staging.Input{{Src: f.src, Dst: path.Join(dir, f.at)}}
	if p := s.j.job.Project; p != nil {
		for _, name := range p.Contents.Companions(f.at) {
			list = append(list, staging.Input{Src: filepath.Join(f.src, "..", name), Dst: path.Join(dir, path.Dir(f.at), name)})
		}
	}
	return list
}
