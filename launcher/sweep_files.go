package launcher

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/pilot/core"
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
		switch _, err := os.Stat(s.j.job.path(value)); {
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
		return ownFile{src: s.j.job.path(value), word: word, at: at}
	}
	f := ownFile{src: s.j.job.path(value), word: value, at: path.Clean(filepath.ToSlash(value))}
	if !filepath.IsLocal(value) {
		f.word = filepath.Base(value)
		f.at = f.word
	}
	return f
}

// prepare makes the file set with the own files of a batch's tasks.
func (s *sweepRun) prepare(ctx context.Context, p core.Prepare) (staging.Name, error) {
	each := s.tasks.Each()
	var inputs []staging.Input
	for _, r := range p.Batch.Ranges {
		for index := r.First; index < r.First+r.Count; index++ {
			if f, ok := s.files[s.tasks.Values(int(index))[each]]; ok {
				inputs = append(inputs, staging.Input{Src: f.src, Dst: fmt.Sprintf("%d/%s", index, f.at)})
			}
		}
	}
	if len(inputs) == 0 {
		return staging.Name{}, nil
	}
	set, err := staging.Build(ctx, inputs, staging.BuildOptions{LeaveOut: s.j.leaveOut(), Digests: s.j.digests()})
	if err != nil {
		return staging.Name{}, err
	}
	s.j.session.Agent.Offer(s.j.jobID, set.Set)
	return set.Name(), nil
}
