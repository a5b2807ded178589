package inplace

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// omissions are the changes of a program that only the user may apply. They make the run fail, because the project is not
// as a local run would have left it.
type omissions struct {
	results  names  // in the output directory
	from, to string // the first of them whose destination is free
	outside  names  // the results that were written beside the project
	removals names
	unsent   names // see [Run.NoteUnsentRemovals]
}

// omit refuses the result in file. To is its destination, or "" if it has none.
func (p *putter) omit(file, to, why string) {
	p.summary.refuse(file, why)
	if to == "" || !p.isDispensable(to) {
		p.summary.omitted.addResult(file, to)
	}
}

func (o *omissions) addResult(file, to string) {
	o.results.add(file)
	if o.to != "" || to == "" {
		return
	}

	canBeMoved := !exists(to) && isDir(filepath.Dir(to))
	if canBeMoved {
		o.from = file
		o.to = to
	}
}

// omitRemoval records that a path remains although the program has removed it.
func (p *putter) omitRemoval(path, why string) {
	p.summary.notRemoved(path, why)
	removals := &p.summary.omitted.removals
	if p.findNeeded(path, p.isDispensable) != "" && !slices.Contains(removals.first, path) {
		removals.add(path)
	}
}

// omitUnsentRemovals records the files of [Run.NoteUnsentRemovals] that remain, unless the program has written them again.
func (p *putter) omitUnsentRemovals() {
	for _, path := range p.unsentRemovals {
		name, _ := filepath.Rel(p.Layout.Root, path) // both paths are absolute
		isExcluded := len(p.outputs) > 0 && !p.outputs.Match(filepath.ToSlash(name))
		remains := p.found[path] == nil && exists(path)
		if remains && !isExcluded && !p.isDispensable(path) {
			p.summary.omitted.unsent.add(path)
		}
	}
}

// omitOutside records a result that a task has written beside the project. Name is an [staging.OutsideName], and dir is
// its path in the output directory. The user has already had a warning.
func (p *putter) omitOutside(dir, name string) {
	isUnwanted := func(file string) bool {
		relative := filepath.ToSlash(strings.TrimPrefix(file, dir))
		isExcluded := len(p.outputs) > 0 && !isDir(file) && !p.outputs.Match(strings.TrimPrefix(relative, "/"))
		return isExcluded || strings.Contains(relative, "/.") || isEnvironment(file) // hidden files there are those of a home directory
	}
	if file := p.findNeeded(dir, isUnwanted); file != "" {
		p.summary.omitted.outside.add(file)
		up, _ := staging.OutsidePath(name)
		p.summary.omitted.addResult(file, filepath.Join(p.Layout.Root, filepath.FromSlash(up), strings.TrimPrefix(file, dir)))
	}
}

// findNeeded returns the first file or link at or below top that is not at or below a skipped path, or "".
func (p *putter) findNeeded(top string, skip func(path string) bool) (found string) {
	filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error { //nolint:errcheck // the function returns no error
		switch {
		case err != nil: // an unreadable directory counts as empty
		case d.Name() == "__pycache__" || skip(path):
			return skipEntry(d)
		case !d.IsDir():
			found = path
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// isDispensable reports whether a local path is a part of a cache or an environment, without which the results are complete.
func (p *putter) isDispensable(path string) bool {
	root := p.Layout.Root
	if isByproduct(path+string(filepath.Separator), root) || filepath.Base(path) == ".DS_Store" {
		return true
	}
	for ; disk.IsInside(root, path) && path != root; path = filepath.Dir(path) {
		name := filepath.Base(path)
		if name == ".venv" || name == ".direnv" || isEnvironment(path) {
			return true
		}
	}
	return false
}

func isEnvironment(dir string) bool { return isDir(dir) && envdir.IsPrefix(envdir.Entries(dir)) }

// isEnvFile reports whether a result is a file of variables, such as .env. Tools obey these like code, and no pattern of
// --return accepts them.
func isEnvFile(f *result) bool {
	name := filepath.Base(f.path)
	hasEnvName := name == ".env" || name == ".envrc"
	return hasEnvName && f.isFile() && f.info.Mode().IsRegular()
}

// refusal returns the reason why the result in file must never be put in place, or "". A file of variables is left to
// [putter.checkCode], unless a local program is waiting for the results, or it would be in the home directory.
func (p *putter) refusal(f *result, file string) string {
	dir := filepath.Dir(f.path)
	mayBeAccepted := isEnvFile(f) && !p.Watched && !f.hasOtherSpelling()
	if mayBeAccepted && !sameFile(dir, p.guard.home) {
		return p.guard.path(f.base, dir)
	}
	return p.guard.refuses(f, f.named, file)
}

// omissionErrors returns the conflicts for s.omitted.
func (s *summary) omissionErrors() (errs []error) {
	o := s.omitted
	if o.results.count > 0 {
		advice := "check them, then move them into place or remove them"
		if o.to != "" {
			advice += ", as in: " + usershell.Current().Move(s.typed(o.from), s.typed(o.to))
		}
		err := fmt.Errorf("%w, because zorilla does not write to their paths: %s", ErrConflict, s.names(o.results, namesInNote))
		err = hint.Errorf(err, "%s", advice)
		errs = append(errs, hint.Errorf(err, "if they are not results, select the results with --return in the next run"))
	}

	if o.removals.count > 0 {
		err := fmt.Errorf("%w, because paths that the program removed still exist: %s", ErrConflict, s.names(o.removals, namesInNote))
		errs = append(errs, hint.Errorf(err, "check them, then remove them yourself"))
	}

	if o.unsent.count > 0 {
		err := fmt.Errorf("%w, because the program removes files that were not sent, and they still exist: %s", ErrConflict, s.names(o.unsent, namesInNote))
		err = hint.Errorf(err, "check them, then remove them yourself")
		errs = append(errs, hint.Errorf(err, "if they may stay, list them in .zorillaignore"))
	}
	return errs
}

// typed returns a path as an argument for a command in the run's directory. A site chooses its name, so it must not look
// like a flag.
func (s *summary) typed(path string) string {
	relative, err := filepath.Rel(project.Real(s.from), path)
	if err != nil || strings.HasPrefix(relative, "-") {
		return path
	}
	return relative
}
