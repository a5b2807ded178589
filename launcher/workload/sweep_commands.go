package workload

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// sweepCommand returns Command. As in GNU parallel, a list of values needs no command, because they are commands.
func (s *Spec) sweepCommand() []string {
	if len(s.Command) == 0 && len(s.Each) > 0 && !s.hasGlob() {
		return []string{"{}"}
	}
	return s.Command
}

// hasGlob reports whether some values of --each come from a pattern, and not from a list.
func (s *Spec) hasGlob() bool {
	return slices.ContainsFunc(s.Each, func(each string) bool { return each != "-" && !strings.HasPrefix(each, "@") })
}

// commandList returns the parameter of a sweep whose values are shell command lines, or nil if there is none. That is so
// if the command is only a placeholder, or gives one to eval or a shell. Values that all name files are programs
// instead, whose names may have any characters. The sweep may be nil.
func (r *resolver) commandList(sweep *tasks.Sweep) *tasks.Param {
	words := r.spec.sweepCommand()
	name, _, ok := command.LinePlaceholder(words)
	isForEntrypoint := r.mayHaveEntrypoint() && slices.Equal(words, []string{"{" + name + "}"})
	areFileNames := name == "" && r.spec.hasGlob() // even if a file no longer exists, as in a rerun
	if sweep == nil || !ok || isForEntrypoint || areFileNames {
		return nil
	}

	i := slices.IndexFunc(sweep.Params, func(p tasks.Param) bool { return p.Name == name })
	isLine := func(value string) bool {
		_, isAtSite := parseSiteValue(value)
		return !isAtSite && !exists(r.job.ValuePath(value))
	}
	if i < 0 || !slices.ContainsFunc(sweep.Params[i].Values, isLine) {
		return nil
	}
	return &sweep.Params[i]
}
