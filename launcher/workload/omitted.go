package workload

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// An Omission is a flag of a run that its saved request lacks, because the value may be a secret, or because the record
// is not the user's own. The user can give it again.
type Omission struct {
	Flag  string `json:"flag"`            // without dashes, or [OmittedCommand]
	Value string `json:"value,omitempty"` // without secrets; empty for a flag that takes none

	// Optional is set for a permission or a limit. Without any other flag, the job could compute something else.
	Optional bool `json:"optional,omitempty"`
}

// OmittedCommand is the Flag of an [Omission] that stands for parts of the command.
const OmittedCommand = "command"

// omit adds a required flag to Omitted.
func (s *FullSpec) omit(flag, value string) {
	if o := (Omission{Flag: flag, Value: value}); !slices.Contains(s.Omitted, o) {
		s.Omitted = append(slices.Clip(s.Omitted), o)
	}
}

// omitEnv removes the variables that have values.
func (s *FullSpec) omitEnv() {
	s.Env = slices.DeleteFunc(slices.Clone(s.Env), func(kv string) bool {
		name, _, hasValue := strings.Cut(kv, "=")
		if hasValue {
			s.omit("env", name+"=VALUE")
		}
		return hasValue
	})
}

// maskCommand replaces the command by the result of mask.
func (s *FullSpec) maskCommand(mask func([]string) []string) {
	if masked := mask(s.Command); !slices.Equal(masked, s.Command) {
		s.omit(OmittedCommand, "")
		s.Command = masked
	}
}

func hasSecretURL(text string) bool { return record.PublicText(text) != text }

// public returns the request without the texts that may be secrets, and reports whether it had any. It does not change r.
func (r Request) public() (_ Request, hadSecrets bool) {
	s := &r.Spec
	before := len(s.Omitted)
	s.omitEnv()

	s.maskCommand(record.PublicCommand)

	// A rerun adds to these lists, so an element is removed.
	omitFrom := func(flag string, list *[]string) {
		*list = slices.DeleteFunc(slices.Clone(*list), func(value string) bool {
			public := record.PublicCommand([]string{"zorilla", "--" + flag, value})[2]
			if public != value {
				s.omit(flag, public)
			}
			return public != value
		})
	}
	omitFrom("site", &r.Machines.Sites)
	omitFrom("set", &r.Machines.Set)
	omitFrom("with", &s.With)
	omitFrom("jvm-opt", &s.JVM)
	s.Inputs = slices.DeleteFunc(slices.Clone(s.Inputs), func(in Input) bool {
		if hasSecretURL(in.Src) {
			s.omit("input", record.PublicText(in.FlagValue()))
		}
		return hasSecretURL(in.Src)
	})

	// A rerun replaces these values, so they keep their places.
	mask := func(flag string, value *string) {
		if hasSecretURL(*value) {
			*value = record.PublicText(*value)
			s.omit(flag, *value)
		}
	}
	s.Each = slices.Clone(s.Each)
	for i := range s.Each {
		mask("each", &s.Each[i])
	}
	s.Grid = slices.Clone(s.Grid)
	for i := range s.Grid {
		mask("grid", &s.Grid[i])
	}
	mask("image", &s.Image)
	mask("packages", &s.Packages)
	if hasSecretURL(s.ScriptImage) { // the script still names its image
		s.ScriptImage = ""
	}

	hidTasks := s.Earlier != nil && s.hideTasks()
	return r, hidTasks || len(s.Omitted) > before
}

// hideTasks removes the secrets of URLs from the values and lists of a sweep, and reports whether there were any.
func (s *FullSpec) hideTasks() (hadSecrets bool) {
	earlier := *s.Earlier
	s.Earlier = &earlier
	earlier.Image = record.PublicText(earlier.Image)
	earlier.Sweep = mapValues(earlier.Sweep, func(value string) string {
		if !hasSecretURL(value) {
			return value
		}
		hadSecrets = true
		return hiddenValue(value)
	})

	earlier.Lists = maps.Clone(earlier.Lists)
	for _, name := range slices.Sorted(maps.Keys(earlier.Lists)) {
		if hasSecretURL(string(earlier.Lists[name])) {
			hadSecrets = true
			delete(earlier.Lists, name)
			s.requireList(name)
		}
	}
	return hadSecrets
}

// requireList keeps a rerun from taking its values from the saved content of a list. It reads a file again, but needs
// the flag for anything else.
func (s *FullSpec) requireList(name string) {
	if (valueReader{dir: s.Dir}).canReadAgain(name) {
		return
	}

	if s.Table == name {
		s.omit("table", name)
	}
	for _, value := range s.Each {
		if value == name || value == "@"+name {
			s.omit("each", value)
		}
	}
	for _, value := range s.Grid {
		if strings.HasSuffix(value, "=@"+name) {
			s.omit("grid", value)
		}
	}
}

// mapValues returns a copy of a sweep in which f has replaced each value.
func mapValues(sweep *tasks.Sweep, f func(string) string) *tasks.Sweep {
	mapped := *sweep
	mapped.Params = slices.Clone(sweep.Params)
	for i, p := range mapped.Params {
		values := make([]string, len(p.Values))
		for j, value := range p.Values {
			values[j] = f(value)
		}
		mapped.Params[i].Values = values
	}
	return &mapped
}

// hiddenMark precedes the digest in a result of [hiddenValue].
const hiddenMark = "#zorilla-hidden-"

// hiddenValue returns the text that stands in a record for a value with the secrets of a URL. It ends with a digest, by
// which a rerun recognizes the task. The digest omits a login, because a password could be guessed from it.
func hiddenValue(value string) string {
	digest := sha256.Sum256([]byte(record.WithoutLogins(value)))
	return fmt.Sprintf("%s%s%x", record.PublicText(value), hiddenMark, digest[:8])
}

func isHidden(value string) bool { return strings.Contains(value, hiddenMark) }

// restoreValues returns the sweep with the values of named in place of their hidden forms. A hidden value that fits
// several or none remains, so its tasks count as no longer named.
func restoreValues(sweep, named *tasks.Sweep) *tasks.Sweep {
	hasHidden := func(p tasks.Param) bool { return slices.ContainsFunc(p.Values, isHidden) }
	if !slices.ContainsFunc(sweep.Params, hasHidden) {
		return sweep
	}

	restored := make(map[string]string)
	for _, p := range named.Params {
		for _, value := range p.Values {
			hidden := hiddenValue(value)
			if other, isTaken := restored[hidden]; isTaken && other != value {
				value = hidden
			}
			restored[hidden] = value
		}
	}
	return mapValues(sweep, func(value string) string {
		if real, ok := restored[value]; ok {
			return real
		}
		return value
	})
}

// MayRecall reports whether a task can run although the flags no longer name it. Its values then come only from the
// record, which may lack them, or may have been written by somebody else.
func (j *Job) MayRecall(index int) bool {
	return !j.Request.Spec.Foreign && !slices.ContainsFunc(j.Sweep.Values(index), isHidden)
}
