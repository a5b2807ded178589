package inplace

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// A Line is a message for the user about the results.
type Line struct {
	Text    string
	Warning bool
}

// Limits on the number of paths in messages.
const (
	namesInNote    = 3
	namesInWarning = 20
	maxNames       = 200 // for code, which is listed over several lines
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
	out  string
	from string // directory in which the run was started
	tell func(Line)
	kind string // "task" or "worker"
	problems

	placed   names
	removed  names
	replaced int

	besides     int   // files that were put beside another
	moreBesides names // those of them that got no line of their own
	limited     names // files that got fewer permissions than the program gave them
	unlinked    names // replaced files whose other hard links were not replaced
	revived     names // files that were removed locally since the start and written again
	unseenEqual names // files that were not sent and already have the result's content
	repeated    names // files that several tasks wrote with the same content
}

// problems are the results that are not applied.
type problems struct {
	different names
	disputed  names             // removed by one task and written by another
	withheld  names             // code from another machine
	refused   map[string]*names // not put in place, by the reason
	kept      map[string]*names // not removed, by the reason
	failed    names
	err       error // error of the first path in failed
}

func (s *summary) warn(format string, args ...any) {
	s.tell(Line{Text: fmt.Sprintf(format, args...), Warning: true})
}

// warnOf reports a list of paths in one line, unless it is empty.
func (s *summary) warnOf(text string, list names) {
	if list.count > 0 {
		s.warn("%s: %s", text, s.names(list, namesInWarning))
	}
}

// warnAll is warnOf in several lines, so that one path cannot easily hide behind others.
func (s *summary) warnAll(text string, list names) {
	for len(list.first) > namesInWarning {
		s.warnOf(text, names{list.first[:namesInWarning], namesInWarning})
		list = names{list.first[namesInWarning:], list.count - namesInWarning}
	}
	s.warnOf(text, list)
}

func (s *summary) beside(f *result, path string) {
	s.besides++
	name := s.name(f.path)
	switch {
	case s.besides > namesInWarning:
		s.moreBesides.add(f.path)
	case f.unseen:
		s.warn("%s was not sent along and stays as it is; the run's is %s; to let the program see and replace it, add --input %[1]s", name, s.name(path))
	case f.old != nil && f.old.IsDir():
		s.warn("%s is a directory here and stays as it is; the run's is %s", name, s.name(path))
	default:
		s.warn("%s was changed here since the start and stays as it is; the run's is %s", name, s.name(path))
	}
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
	s.kind = kindOf(f)
}

func (s *summary) disagree(f *result) {
	s.disputed.add(f.path)
	s.kind = kindOf(f)
}

func addByReason(lists *map[string]*names, why, path string) {
	if *lists == nil {
		*lists = make(map[string]*names)
	}
	if (*lists)[why] == nil {
		(*lists)[why] = new(names)
	}
	if !slices.Contains((*lists)[why].first, path) { // several tasks may have removed it
		(*lists)[why].add(path)
	}
}

// refuse records a result that is not put in place.
func (s *summary) refuse(path, why string) { addByReason(&s.refused, why, path) }

// keep records a path that a program removed but that is not removed locally.
func (s *summary) keep(path, why string) { addByReason(&s.kept, why, path) }

func (s *summary) fail(path string, err error) {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // without the names of temporary files
	}
	s.failed.add(path)
	if s.err == nil {
		s.err = err
	}
}

// end reports the remaining messages, and returns an error if a result could not be written.
func (s *summary) end() error {
	sources := s.name(filepath.Join(s.out, s.kind+"-N"))
	replaced := s.name(filepath.Join(s.out, replacedName))
	s.warnOf("each of these stays as it is too, as it was changed here or not sent along (see --input); the run's is NAME."+labelOf(s.out), s.moreBesides)
	s.warnAll("not put in place, as scripts, programs and settings from another machine must be named with --output", s.withheld)
	for _, why := range slices.Sorted(maps.Keys(s.refused)) {
		s.warnOf("not put in place, as "+why, *s.refused[why])
	}
	for _, why := range slices.Sorted(maps.Keys(s.kept)) {
		s.warnOf("not removed, as "+why, *s.kept[why])
	}
	s.warnOf(fmt.Sprintf("not removed, as one %s removed what another wrote; the conflicting files are in %s", s.kind, sources), s.disputed)
	s.warnOf(fmt.Sprintf("what differs between %ss stays in %s", s.kind, sources), s.different)
	s.warnOf(fmt.Sprintf("several %ss wrote the same content, which is here once; if they append to these files, lines are missing", s.kind), s.repeated)
	s.warnOf("the run wrote the content that these files had already; if the program reads them or appends to them, send them with --input", s.unseenEqual)
	s.warnOf("these were removed here since the start, and the run has written them again", s.revived)
	s.warnOf("these were replaced, and their other hard links here keep the old content", s.unlinked)
	s.warnOf("these have fewer permissions than the program gave them, as results obey the umask, get no special bits and cannot open files to other users", s.limited)
	if n := s.placed.count; n > 0 {
		text := fmt.Sprintf("%d %s put in place: %s", n, format.Plural(n, "file"), s.names(s.placed, namesInNote))
		if s.replaced > 0 {
			text += fmt.Sprintf("; %d older %s moved to %s", s.replaced, format.Plural(s.replaced, "one"), replaced)
		}
		s.tell(Line{Text: text})
	}
	if n := s.removed.count; n > 0 {
		s.tell(Line{Text: fmt.Sprintf("%d %s that the program removed moved to %s: %s", n, format.Plural(n, "path"), replaced, s.names(s.removed, namesInNote))})
	}
	if s.err != nil {
		return fmt.Errorf("%s cannot be put in place: %w; what is missing is in %s", s.names(s.failed, namesInNote), s.err, s.name(s.out))
	}
	return nil
}

// name formats a path relative to the directory in which the run was started.
func (s *summary) name(path string) string { return project.Shown(s.from, path) }

func (s *summary) names(list names, most int) string {
	var shown []string
	for _, path := range list.first[:min(most, len(list.first))] {
		shown = append(shown, s.name(path))
	}
	if n := list.count - len(shown); n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), n)
	}
	return strings.Join(shown, ", ")
}
