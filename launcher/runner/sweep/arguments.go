package sweep

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// argumentPaths finds the texts in a sweep's command that may be paths, in the form of a [sharedRecord]. It sends no file.
type argumentPaths struct {
	job     *workload.Job
	start   string
	varying *tasks.Command  // the parts of the command that have placeholders
	fixed   map[string]bool // the paths in the other parts
}

func newArgumentPaths(job *workload.Job) *argumentPaths {
	a := &argumentPaths{job: job, start: startDir(job), fixed: make(map[string]bool)}
	var varying, fixed []string
	for _, word := range slices.Concat(job.TypedCommand(), job.Args) {
		for _, part := range append(splitArgument(word), word) {
			if job.Sweep.HasPlaceholder(part) {
				varying = append(varying, part)
			} else {
				fixed = a.appendPaths(fixed, part)
			}
		}
	}
	a.varying = job.Sweep.Command(slices.Compact(slices.Sorted(slices.Values(varying))))

	// In a list of commands, the fixed paths are those that every line has.
	if job.Lines != nil && job.Sweep.Count() > 1 {
		common := a.of(0)
		for index := 1; index < job.Sweep.Count() && len(common) > 0; index++ {
			paths := a.of(index)
			common = slices.DeleteFunc(common, func(name string) bool { return !slices.Contains(paths, name) })
		}
		fixed = append(fixed, common...)
	}

	for _, name := range fixed {
		a.fixed[name] = true
	}
	return a
}

// of returns the paths and patterns that the values of a task name, or form with the command.
func (a *argumentPaths) of(index int) (paths []string) {
	for _, word := range append(a.varying.Args(index), a.job.Sweep.FileValues(index)...) {
		if a.job.Lines == nil {
			paths = a.appendPaths(paths, word)
			continue
		}
		for _, part := range splitArgument(word) {
			paths = slices.DeleteFunc(a.appendPaths(paths, part), func(name string) bool { return a.fixed[name] })
		}
	}
	return paths
}

// appendPaths appends a word as it is written, and with its links resolved.
func (a *argumentPaths) appendPaths(paths []string, word string) []string {
	if len(word) > 2 && word[0] == '-' { // such as -Idir
		word = word[2:]
	}
	paths = append(paths, path.Clean(filepath.ToSlash(word)))
	if !strings.ContainsAny(word, `./\`) { // most values are plain, and there may be millions of them
		return paths
	}

	if strings.HasPrefix(word, "~/") {
		word = a.job.ValuePath(word)
	}
	return append(paths, relativeTo(a.start, project.Real(format.PathIn(a.start, word))))
}

// splitArgument splits a shell command line, an option with its value, or a list.
func splitArgument(word string) []string {
	return strings.FieldsFunc(word, func(r rune) bool { return strings.ContainsRune(" \t\n'\"`;|&<>()=,:@", r) })
}
