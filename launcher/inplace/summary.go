package inplace

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/launcher/project"
	"github.com/zorilla-grid/zorilla/launcher/words"
)

// A Line tells the user what became of results.
type Line struct {
	Text    string
	Warning bool
}

// A summary collects what became of results, by their paths, and tells it.
type summary struct {
	out  string
	from string // where the run was started
	tell func(Line)

	placed    []string
	replaced  int
	different []string
	kind      string              // of who made these: "task" or "worker"
	refused   map[string][]string // by the reason
	failed    []string
	err       error // of the first of these
}

func (s *summary) warn(format string, args ...any) {
	s.tell(Line{Text: fmt.Sprintf(format, args...), Warning: true})
}

// code names all scripts and programs, however many: one must not hide behind others.
func (s *summary) code(paths []string) {
	const inLine = 20
	for some := range slices.Chunk(paths, inLine) {
		s.warn("the run changes scripts, programs or settings here: %s", s.names(some, inLine))
	}
}

func (s *summary) beside(f *result, path string) {
	why := "was changed here since the start"
	if f.old != nil && f.old.IsDir() {
		why = "is a directory here"
	}
	s.warn("%s %s and stays as it is; the run's is %s", s.name(f.path), why, s.name(path))
}

func (s *summary) differ(f *result) {
	s.different = append(s.different, f.path)
	s.kind, _, _ = strings.Cut(f.copies[0].dir, "-")
}

func (s *summary) refuse(path, why string) {
	if s.refused == nil {
		s.refused = make(map[string][]string)
	}
	s.refused[why] = append(s.refused[why], path)
}

func (s *summary) fail(path string, err error) {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // without the names of temporary files
	}
	if s.failed = append(s.failed, path); s.err == nil {
		s.err = err
	}
}

// end tells the rest, and returns an error if something could not be written.
func (s *summary) end() error {
	const few = 3
	for _, why := range slices.Sorted(maps.Keys(s.refused)) {
		s.warn("not put in place, as %s: %s", why, s.names(s.refused[why], few))
	}
	if len(s.different) > 0 {
		s.warn("what differs between %ss stays in %s: %s", s.kind, s.name(filepath.Join(s.out, s.kind+"-N")), s.names(s.different, few))
	}
	if n := len(s.placed); n > 0 {
		text := fmt.Sprintf("%d %s put in place: %s", n, words.Plural(n, "file"), s.names(s.placed, few))
		if s.replaced > 0 {
			text += fmt.Sprintf("; %d older %s moved to %s", s.replaced, words.Plural(s.replaced, "one"), s.name(filepath.Join(s.out, replacedName)))
		}
		s.tell(Line{Text: text})
	}
	if s.err != nil {
		return fmt.Errorf("%s cannot be put in place: %w; what is missing is in %s", s.names(s.failed, few), s.err, s.name(s.out))
	}
	return nil
}

// name is a path as seen from where the run was started.
func (s *summary) name(path string) string { return project.Shown(s.from, path) }

func (s *summary) names(paths []string, most int) string {
	var list []string
	for _, path := range paths[:min(most, len(paths))] {
		list = append(list, s.name(path))
	}
	if n := len(paths) - most; n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list, ", "), n)
	}
	return strings.Join(list, ", ")
}
