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

// ownFile is a file or directory that only the tasks get whose value names it.
type ownFile struct {
	src  string // here
	word string // what stands for it in the command at a worker
	at   string // where it is in the worker's directory
}

// findFiles finds out which values of --each name something here.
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

// ownFile says where a file goes: to the same place where that is in the directory of the command,
// else beside the program.
func (s *sweepRun) ownFile(value string) ownFile {
	if p := s.j.job.Project; p != nil {
		word, at := p.Apart(value)
		return ownFile{src: s.j.job.Path(value), word: word, at: at}
	}
	f := ownFile{src: s.j.job.Path(value), word: value, at: path.Clean(filepath.ToSlash(value))}
	if !filepath.IsLocal(value) {
		f.word = filepath.Base(value)
		f.at = f.word
	}
	return f
}

// dropShared removes the files that every task gets with the project from those of single tasks.
func (s *sweepRun) dropShared() {
	s.shared = make(map[string]string)
	for value, f := range s.files {
		if s.j.job.Project.Shared(f.at) {
			s.shared[value] = f.word
			delete(s.files, value)
		}
	}
}

// own implements [tasks.Command.Own].
func (s *sweepRun) own(value string) (word, at string) {
	if f, ok := s.files[value]; ok {
		return f.word, f.at
	}
	return s.shared[value], ""
}

// inputsOf returns the inputs that put a task's own file, and its companions, below a directory.
func (s *sweepRun) inputsOf(f ownFile, dir string) []staging.Input {
	list := []staging.Input{{Src: f.src, Dst: path.Join(dir, f.at)}}
	if p := s.j.job.Project; p != nil {
		for _, name := range p.Companions(f.at) {
			list = append(list, staging.Input{Src: filepath.Join(f.src, "..", name), Dst: path.Join(dir, path.Dir(f.at), name)})
		}
	}
	return list
}
