package inplace

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Reasons why a result is not applied as the program wrote it. Each is a part of the [Line] that names the path.
const (
	ReasonVersionControl  = "version control reads commands from that location"
	ReasonSettings        = "other programs read settings or commands from that location"
	ReasonReserved        = "zorilla stores its own files in that location"
	ReasonOutside         = "a symbolic link points outside the project"
	ReasonEdited          = "they were edited on this machine after the run started"
	ReasonNotReplaced     = "is not replaced"
	ReasonFileInTheWay    = "a local file has the name of the directory"
	ReasonNotEmpty        = "the directory still contains other files"
	ReasonRemoteCode      = "they are scripts, programs or settings from another machine"
	ReasonRemovesSettings = "a program on another machine may remove settings only if --return matches them"
	ReasonAppended        = "appended the same text, and each copy has that text only once"
	reasonOnlyLinked      = "a link from another machine replaces your file with its target only if --return matches that too"
	ReasonPartialCopy     = "they stand for links to directories of the project, and have only the changed files"
	reasonTooLong         = "their paths are too long for this system"
	ReasonPermissions     = "have fewer permissions than the program gave them"
)

// A Line is a message for the user about the results. Its text may end with a hint.
type Line struct {
	Text    string
	Warning bool

	Substitute *tree.Substitute // set if the line reports a result that is stored under another name
}

// Limits on the number of paths in messages.
const (
	namesInNote    = 3
	namesInWarning = 20
	maxNames       = 200 // limit for scripts and programs, which are listed over several lines
)

// names is a count of paths, with the first [maxNames] of them.
type names struct {
	first []string
	count int
}

func (n *names) add(path string) {
	n.count++
	if len(n.first) < maxNames {
		n.first = append(n.first, path)
	}
}

// A summary collects the outcome for each result path and reports it to the user.
type summary struct {
	out    string
	from   string // directory in which the run was started
	report func(Line)
	kind   string // "task" or "worker"
	problems

	placed   names
	removed  names
	stale    names // earlier results that repeated tasks have not written again
	replaced int

	besides     []besideFile // the first results that were stored next to a conflicting local file
	moreBesides names        // results stored next to a conflicting local file that did not get a message of their own
	limited     names        // files that got fewer permissions than the program gave them
	unlinked    names        // replaced files whose other hard links were not replaced
	recreated   names        // files that were removed locally since the start and written again
	unsentEqual names        // files that were not sent and already have the result's content
	unseen      names        // results of earlier runs that were not sent, and are replaced
	repeated    names        // files that several tasks wrote with the same content
}

// problems are the results that are not applied.
type problems struct {
	hidden     names     // local files that have the path of a result
	outdated   names     // those of them that Slurm would have changed; see [putter.differsFromSlurm]
	unaccepted names     // paths with withheld changes of code
	contested  []*result // results about which tasks disagree in any way

	omitted omissions

	unsuccessful names // directories of the tasks that are not done, and have files

	different names
	disputed  names             // paths that one task removed and another wrote
	withheld  names             // scripts, programs and settings from another machine that were not put in place
	refused   map[string]*names // results that were not put in place, by the reason
	unremoved map[string]*names // paths that a program removed but that remain on this machine, by the reason
	failed    names
	err       error // error of the first path in failed
}

func (s *summary) warn(format string, args ...any) {
	s.report(Line{Text: fmt.Sprintf(format, args...), Warning: true})
}

// warnOf reports a list of paths in one line, unless it is empty.
func (s *summary) warnOf(text string, list names) { s.warnWithHint(text, list, "") }

// warnWithHint is like warnOf, and adds advice unless it is empty.
func (s *summary) warnWithHint(text string, list names, advice string) {
	if list.count > 0 {
		s.warn("%s", hint.Add(text+": "+s.names(list, namesInWarning), advice))
	}
}

// warnAll is like warnOf, but lists up to maxNames paths on several lines. A site therefore cannot easily
// hide one path behind many others.
func (s *summary) warnAll(text string, list names) {
	for len(list.first) > namesInWarning {
		s.warnOf(text, names{list.first[:namesInWarning], namesInWarning})
		list = names{list.first[namesInWarning:], list.count - namesInWarning}
	}
	s.warnOf(text, list)
}

// A besideFile is a result that was stored next to a conflicting local file.
type besideFile struct {
	path   string // of the local file
	why    string // why it is not replaced, and where the result is
	unsent bool
}

func (s *summary) beside(f *result, path string) {
	s.hidden.add(f.path)
	if len(s.besides) == namesInWarning {
		s.moreBesides.add(f.path)
		return
	}

	why := "was edited on this machine after the run started"
	switch {
	case f.unsent:
		why = "was not sent to the worker"
	case f.old != nil && f.old.IsDir():
		why = "is a directory on this machine"
	}
	s.besides = append(s.besides, besideFile{f.path, why + "; the run's version is " + s.name(path), f.unsent})
}

// substitute reports a result that is stored under another path, because the file system treats its name as that
// of another file or directory.
func (s *summary) substitute(path, stored string) {
	one := tree.Substitute{Reason: tree.NameTaken, Path: path, Name: stored}
	s.report(Line{Text: record.DescribeSubstitute(one), Warning: true, Substitute: &one})
}

// kindOf returns "task" or "worker".
func kindOf(f *result) string {
	for _, dir := range f.dirs() {
		kind, _, _ := strings.Cut(dir, "-")
		return kind
	}
	return "task"
}

func (s *summary) differ(f *result) {
	s.different.add(f.path)
	s.contest(f)
}

func (s *summary) disagree(f *result) {
	s.disputed.add(f.path)
	s.contest(f)
}

func (s *summary) contest(f *result) {
	s.contested = append(s.contested, f)
	s.kind = kindOf(f)
}

func addByReason(lists *map[string]*names, why, path string) {
	if *lists == nil {
		*lists = make(map[string]*names)
	}
	if (*lists)[why] == nil {
		(*lists)[why] = new(names)
	}
	if !slices.Contains((*lists)[why].first, path) { // avoid duplicates: several tasks may have removed the same path
		(*lists)[why].add(path)
	}
}

// refuse records a result that is not put in place.
func (s *summary) refuse(path, why string) { addByReason(&s.refused, why, path) }

// notRemoved records a path that a program removed but that is not removed locally.
func (s *summary) notRemoved(path, why string) { addByReason(&s.unremoved, why, path) }

func (s *summary) fail(path string, err error) {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // omit the names of temporary files
	}
	s.failed.add(path)
	if s.err == nil {
		s.err = err
	}
}

// warnOfConflicts reports the conflicts of a run that does not end with the error of [summary.conflict].
func (s *summary) warnOfConflicts() {
	for _, b := range s.besides {
		text := fmt.Sprintf("%s %s, because it %s", s.name(b.path), ReasonNotReplaced, b.why)
		s.warn("%s", hint.Add(text, s.inputAdvice(b)))
	}
	s.warnWithHint("each of these files "+ReasonNotReplaced+" either, because it was edited on this machine or not sent to the worker; the run's version is NAME."+labelOf(s.out),
		s.moreBesides, "add --input FILE to send a file to the worker")

	sources := s.name(filepath.Join(s.out, s.kind+"-N"))
	s.warnOf(fmt.Sprintf("not removed, because one %s removed a path that another wrote (the conflicting files are in %s)", s.kind, sources), s.disputed)
	s.warnOf(fmt.Sprintf("not put in place, because the %ss wrote different content (their versions are in %s)", s.kind, sources), s.different)
}

// inputAdvice returns the hint that sends those of the files which were not sent, or "" if all were.
func (s *summary) inputAdvice(list ...besideFile) string {
	flags := ""
	for _, b := range list {
		if b.unsent {
			flags += " --input " + project.ShellArgument(s.name(b.path))
		}
	}
	if flags == "" {
		return ""
	}
	return "to let the program read and replace a file, add" + flags
}

// end reports the remaining messages, and returns an error if a result could not be written. If failsOnConflict is set and
// there is no such error, the caller must report the result of [summary.conflict].
func (s *summary) end(failsOnConflict bool) error {
	replaced := s.name(filepath.Join(s.out, replacedName))

	conflictFollows := failsOnConflict && s.err == nil
	if !conflictFollows {
		s.warnOfConflicts()
	}
	if !conflictFollows || s.unaccepted.count > namesInWarning { // the error names only that many
		s.warnAll("not put in place, because "+ReasonRemoteCode, s.withheld)
	}
	s.warnOf("only tasks with the state done have their files put in place; other files remain in", s.unsuccessful)
	for _, why := range slices.Sorted(maps.Keys(s.refused)) {
		s.warnOf("not put in place, because "+why, *s.refused[why])
	}
	for _, why := range slices.Sorted(maps.Keys(s.unremoved)) {
		s.warnOf("not removed, because "+why, *s.unremoved[why])
	}

	s.warnOf(fmt.Sprintf("several %ss wrote the same content to these files, and it is stored once, so lines are missing if they were appending", s.kind), s.repeated)

	s.warnWithHint("these files were not sent to the worker, and the run wrote the content that they already had",
		s.unsentEqual, "add --input FILE if the program reads a file or appends to it")
	s.warnOf("the run wrote these files again, which were removed on this machine after it started", s.recreated)
	s.warnOf("these files were replaced, but their other hard links on this machine still have the old content", s.unlinked)
	s.warnOf("these files "+ReasonPermissions+", because results obey the umask, get no special mode bits and cannot give other users more access", s.limited)

	if n := s.placed.count; n > 0 {
		text := fmt.Sprintf("%d %s put in place: %s", n, format.Plural(n, "file"), s.names(s.placed, namesInNote))
		if s.replaced > 0 {
			text += fmt.Sprintf("; %d replaced %s moved to %s", s.replaced, format.Plural(s.replaced, "file"), replaced)
		}
		s.report(Line{Text: text})
	}
	if s.unseen.count > 0 {
		s.report(Line{Text: "the program could not read or append to these earlier results, because they were not sent: " + s.names(s.unseen, namesInNote)})
	}
	if n := s.removed.count; n > 0 {
		s.report(Line{Text: fmt.Sprintf("moved %d %s that the program removed to %s: %s", n, format.Plural(n, "path"), replaced, s.names(s.removed, namesInNote))})
	}
	if n := s.stale.count; n > 0 {
		s.report(Line{Text: fmt.Sprintf("moved %d earlier %s that the repeated tasks did not write to %s: %s", n, format.Plural(n, "result"), replaced, s.names(s.stale, namesInNote))})
	}

	if s.err != nil {
		return fmt.Errorf("cannot put %s in place (the remaining results are in %s): %w", s.names(s.failed, namesInNote), s.name(s.out), s.err)
	}
	return nil
}

// conflict returns [ErrConflict] with the paths and the hints for the given run, or nil if there is no conflict.
func (s *summary) conflict(run string) error {
	var errs []error
	if s.hidden.count > 0 {
		err := fmt.Errorf("%w, because other files have their names: %s", ErrConflict, s.hiddenFiles())
		err = hint.Errorf(err, "to use the new results, move or remove those files, then run zorilla rerun %s", run)
		if advice := s.inputAdvice(s.besides...); advice != "" {
			err = hint.Errorf(err, "%s", advice)
		}
		errs = append(errs, err)
	}

	if s.unaccepted.count > 0 {
		err := fmt.Errorf("%w, because another machine has changed scripts, programs or settings: %s", ErrConflict, s.names(s.unaccepted, namesInWarning))
		err = hint.Errorf(err, "check them in %s, then run zorilla rerun --accept %s to put them in place", s.name(s.out), run)
		errs = append(errs, hint.Errorf(err, "in the next run, add --return '**' to accept all code, or select the results with --return"))
	}

	errs = append(errs, s.omissionErrors()...)

	var contested names
	for _, f := range s.contested {
		contested.add(f.path)
	}
	if contested.count > 0 {
		err := fmt.Errorf("%w, because several %ss changed the same path: %s", ErrConflict, s.kind, s.names(contested, namesInWarning))
		err = hint.Errorf(err, "move the version that you want from %s into place, and remove the others", s.name(filepath.Join(s.out, s.kind+"-N")))
		errs = append(errs, hint.Errorf(err, "in the next run, give each %s its own file name, or select the results with --return", s.kind))
	}
	return errors.Join(errs...)
}

// hiddenFiles names the local files that hide results, each with its cause if that is known.
func (s *summary) hiddenFiles() string {
	var shown []string
	for _, path := range s.hidden.first[:min(namesInWarning, len(s.hidden.first))] {
		name := s.name(path)
		if i := slices.IndexFunc(s.besides, func(b besideFile) bool { return b.path == path }); i >= 0 {
			name += " (it " + s.besides[i].why + ")"
		}
		shown = append(shown, name)
	}
	return shortlist.Join(shown, s.hidden.count)
}

// lossesOfWatched is [summary.conflict] for a job of "zorilla slurm". That has neither a rerun nor --return, so withheld
// settings, such as the .git of a clone, only cause a warning.
func (s *summary) lossesOfWatched() error {
	var errs []error
	if s.outdated.count > 0 {
		err := fmt.Errorf("%w, because the job did not have the present content of these files: %s", ErrConflict, s.names(s.outdated, namesInNote))
		errs = append(errs, hint.Errorf(err, "give each job its own file, and remove old results that .zorillaignore lists"))
	}
	if s.omitted.outside.count > 0 {
		err := fmt.Errorf("%w, because they were written outside the project: %s", ErrConflict, s.names(s.omitted.outside, namesInNote))
		errs = append(errs, hint.Errorf(err, "move them into place, and let the next job write inside the project"))
	}
	return errors.Join(errs...)
}

// name formats a path relative to the directory in which the run was started.
func (s *summary) name(path string) string { return project.Shown(s.from, path) }

func (s *summary) names(list names, limit int) string {
	var shown []string
	for _, path := range list.first[:min(limit, len(list.first))] {
		shown = append(shown, s.name(path))
	}
	return shortlist.Join(shown, list.count)
}
