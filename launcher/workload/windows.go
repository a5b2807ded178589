package workload

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/launcher/workload/winpath"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

const onWindows = runtime.GOOS == "windows"

// A translator converts the texts of a request from Windows for its workers; see package winpath. On other systems it
// is nil, and its methods change nothing.
type translator struct {
	paths *winpath.Converter
	// forLinux is set if some worker runs on another machine. Otherwise the command keeps its backslashes, because
	// programs such as cmd.exe take a slash for the start of an option.
	forLinux bool
}

// newTranslator returns the translator for a command that runs in the absolute directory dir.
func newTranslator(dir string, forLinux bool) *translator {
	list := func(dir string) (names []string, ok bool) {
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names, err == nil || errors.Is(err, os.ErrPermission)
	}
	return &translator{paths: winpath.New(dir, list, command.IsCommon), forLinux: forLinux}
}

// converts reports whether the arguments and variables of the job are converted.
func (t *translator) converts() bool { return t != nil && t.forLinux }

// spec converts a Spec, without changing the slices that it shares with the caller.
func (t *translator) spec(s *Spec) error {
	if t == nil {
		return nil
	}

	for _, patterns := range []*[]string{&s.Outputs, &s.Live, &s.Checkpoint} {
		*patterns = slices.Clone(*patterns)
		for i, pattern := range *patterns {
			to, ok := t.paths.Pattern(pattern)
			if !ok {
				return hint.Errorf(fmt.Errorf("the pattern %s is outside the current directory", pattern), "give a pattern that is relative to that directory")
			}
			(*patterns)[i] = to
		}
	}
	s.Inputs = slices.Clone(s.Inputs)
	for i, in := range s.Inputs {
		s.Inputs[i].Dst = winpath.Slashed(in.Dst)
	}
	if !t.forLinux {
		return nil
	}

	s.Command = t.command(s.Command)
	if len(s.Entrypoint) > 0 && s.Entrypoint[0] != "" {
		s.Entrypoint = t.paths.Command(s.Entrypoint)
	}
	s.JVM = t.paths.Command(append([]string{"java"}, s.JVM...))[1:]
	return nil
}

// command converts a program and its arguments, or a shell command line.
func (t *translator) command(words []string) []string {
	if len(words) == 0 {
		return nil
	}
	return command.Convert(words, t.paths.Exists(words[0]), t.paths.Command)
}

// values converts the values of a new sweep. Those of commandList, which may be nil, are shell command lines.
func (t *translator) values(sweep *tasks.Sweep, commandList *tasks.Param) {
	if !t.converts() {
		return
	}
	for _, p := range sweep.Params {
		for i, value := range p.Values {
			if commandList != nil && p.Name == commandList.Name {
				p.Values[i] = t.command([]string{value})[0]
			} else {
				p.Values[i] = t.paths.Argument(value)
			}
		}
	}
}

// keepValues gives the values of a sweep for this machine the slashes that they have in the earlier run for Linux, so
// that they name the same tasks.
func (t *translator) keepValues(sweep, earlier *tasks.Sweep) {
	if t == nil || t.forLinux {
		return
	}

	known := make(map[string]bool)
	for _, p := range earlier.Params {
		for _, value := range p.Values {
			known[value] = true
		}
	}
	for _, p := range sweep.Params {
		for i, value := range p.Values {
			if known[value] {
				continue
			}
			if converted := t.paths.Argument(value); known[converted] {
				p.Values[i] = converted
			}
		}
	}
}

// checkValues refuses to continue a sweep on Linux if its values were saved for workers on Windows.
func (t *translator) checkValues(sweep *tasks.Sweep) error {
	if !t.converts() {
		return nil
	}
	for _, p := range sweep.Params {
		for _, value := range p.Values {
			if strings.Contains(value, `\`) && t.paths.Exists(value) {
				err := fmt.Errorf("the sweep was started for this machine, and its value %s is not a path on Linux", value)
				return hint.Errorf(err, "rerun it on this machine, or start it again with zorilla run")
			}
		}
	}
	return nil
}

// variables converts a list of K=V. The search paths of interpreters keep their semicolons, for
// [resolver.findSearchPaths].
func (t *translator) variables(env []string) []string {
	if !t.converts() {
		return env
	}

	var converted []string
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		if slices.Contains(searchpath.Variables(), name) {
			value = winpath.Slashed(value)
		} else {
			value = t.paths.Variable(name, value)
		}
		converted = append(converted, name+"="+value)
	}
	return converted
}

// checkEnv refuses the entries of Spec.Env that would give Linux a setting of Windows, such as its PATH.
func (t *translator) checkEnv(entries []string) error {
	for _, name := range entries {
		if t.converts() && winpath.IsSystemVariable(name) && strings.Contains(os.Getenv(name), `:\`) {
			return hint.Errorf(fmt.Errorf("--env %s: the value has paths of Windows, which do not work on Linux", name), "remove the flag, or use --env %s=VALUE", name)
		}
	}
	return nil
}

// environ returns the variables of this process that may have a meaning for workers, as K=V.
func (t *translator) environ() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return t != nil && winpath.IsSystemVariable(name)
	})
}

// finish completes a resolved job, and tells the user about the texts that may have been misunderstood.
func (t *translator) finish(j *Job, target *Target) {
	if t == nil {
		return
	}
	if !t.forLinux {
		// The command is not converted, so it must not run at a site that is added later.
		if target.MoreSites && len(j.Sites) == 0 {
			for _, s := range target.PackageSites {
				j.Sites = append(j.Sites, s.Name)
			}
		}
		return
	}

	// Python 3 is called python on Windows. Many Linux systems have only python3.
	hasLocalSite := slices.ContainsFunc(target.PackageSites, func(s software.Site) bool { return s.Local })
	if j.App == "python" && j.Runtime == "command" && !hasLocalSite && j.Packages.Image() == nil {
		j.App = "python3"
	}

	if guesses := t.paths.Guesses; len(guesses) > 0 {
		var texts []string
		for _, g := range guesses[:min(3, len(guesses))] {
			texts = append(texts, g.Typed+" as "+g.Sent)
		}
		text := fmt.Sprintf("workers get the Windows %s %s", format.Plural(len(guesses), "path"), shortlist.Join(texts, len(guesses)))
		j.Remarks = append(j.Remarks, hint.Add(text, "to pass such a text unchanged, put the command in a script"))
	}
	if len(t.paths.Doubts) > 0 {
		text := "these texts are sent unchanged, although they may contain Windows paths, which do not work on Linux: " + shortlist.Of(t.paths.Doubts, 3)
		j.Warnings = append(j.Warnings, hint.Add(text, "write a path with / instead of \\, and relative to the current directory"))
	}
}
