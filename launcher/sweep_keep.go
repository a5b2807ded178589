package launcher

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/home"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/staging"
)

// keptName is the directory in a run's state with the files that all its tasks had, for who does
// the rest with the same ones.
const keptName = "files"

// keepAfter is when that copy is made, for the launcher may be killed; a sweep that ends sooner
// makes it only if not all tasks are done.
const keepAfter = 10 * time.Second

// keep copies the files that all tasks have, once.
func (s *sweepRun) keep(ctx context.Context) {
	if s.set == nil || s.set.Stored() > staging.KeepBytes || s.kept.Swap(true) {
		return
	}
	if err := s.copyFiles(ctx, filepath.Join(s.j.dir, keptName)); err != nil {
		s.j.session.Log.Warn("no copy of the files is kept", "error", err)
	}
}

func (s *sweepRun) copyFiles(ctx context.Context, path string) error {
	part := path + ".part"
	if err := errors.Join(scratch.Remove(part), os.Mkdir(part, 0o700)); err != nil { // a launcher that was killed may have begun
		return err
	}
	root, err := os.OpenRoot(part)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := home.Copy(ctx, s.set, root, 0); err != nil {
		return err
	}
	for _, name := range ours {
		root.Remove(name) //nolint:errcheck // most have none
	}
	return os.Rename(part, path)
}

// unkeep removes the copy: nothing is left to be run.
func (s *sweepRun) unkeep() {
	for _, name := range []string{keptName, keptName + ".part"} {
		if err := scratch.Remove(filepath.Join(s.j.dir, name)); err != nil {
			s.j.session.Log.Warn("copy of the files not removed", "error", err)
		}
	}
}

// sameFiles are the files that the run had whose rest this one does.
func (s *sweepRun) sameFiles() ([]staging.Input, error) {
	path := filepath.Join(filepath.Dir(s.j.dir), s.j.job.Again, keptName)
	if _, err := os.Stat(path); err != nil {
		return nil, &usageError{fmt.Errorf("--same: run %s has kept no copy of its files; without --same the tasks get them as they are now", s.j.job.Again)}
	}
	inputs := []staging.Input{{Src: path, Dst: "."}}
	if stdin := s.j.job.Stdin; stdin != "" {
		inputs = append(inputs, staging.Input{Src: stdin, Dst: stdinName})
	}
	return inputs, nil
}
