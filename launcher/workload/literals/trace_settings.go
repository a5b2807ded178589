package literals

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A configured is a path under a key that names an input, such as data_dir. Code that the trace cannot follow may read it.
type configured struct {
	section string
	key     string
	input   Input
}

// readSettings returns an object with the values in a file of settings. It is unknown if the file must not be examined.
func (t *trace) readSettings(file string) value {
	if v, isRead := t.contents[file]; isRead {
		return v
	}
	t.contents[file] = value{}

	isAllowed := t.modeOf(file).IsRegular() && t.MayRead(file) && t.mayChooseInputs(file)
	if !isAllowed || secret.HasName(filepath.ToSlash(file)) || slices.Contains(t.written, file) {
		return value{}
	}
	text := t.textOf(file)
	if len(text) > maxSettings || !t.enter(len(text)/32) {
		return value{}
	}
	defer t.leave()

	overrides := t.overrides()
	saved := t.source
	t.source = file
	defer func() { t.source = saved }()

	// Each section is a field of the top, and has the other fields of that too.
	top := newScope(nil)
	latest := make(map[string]value) // for references such as ${paths.data}
	for _, s := range settingsOf(file, text) {
		v, isReplaced := overrides[s.key]
		if !isReplaced {
			v = fill(strings.ReplaceAll(s.text, "${", "{"), func(field string) value { return latest[lastKey(field)] })
		}
		if slices.Contains([]string{"false", "null", "none", "~"}, strings.ToLower(v.single())) {
			v = no.value()
		}
		latest[s.key] = v
		t.configure(s.section, s.key, v)

		owner := top
		if s.section != "" {
			owner = sectionOf(top, s.section)
		}
		if old, isSet := owner.names[s.key]; isSet { // it is a list
			v = mergeAll([]value{old, v})
		}
		owner.names[s.key] = v
	}

	t.contents[file] = value{object: top}
	return t.contents[file]
}

// sectionOf returns the section with the given name, at any depth of a file.
func sectionOf(top *scope, name string) *scope {
	if top.names[name].object == nil {
		top.names[name] = value{object: newScope(top)}
	}
	return top.names[name].object
}

// lastKey returns the end of a key such as paths.data.
func lastKey(key string) string { return key[strings.LastIndexByte(key, '.')+1:] }

// overrides returns the values that arguments such as --data x and paths.data=x give to settings, by their last keys.
func (t *trace) overrides() map[string]value {
	given := make(map[string]value)
	args := t.passed
	if t.interpreter != nil {
		args = t.interpreter.args
	}
	for i, arg := range args {
		key, _, hasValue := strings.Cut(arg.textsOrUnknown()[0], "=")
		switch {
		case hasValue:
			given[lastKey(keyOfOption(key))] = arg.mapTexts(afterEquals)
		case isFlag(arg) && i+1 < len(args):
			given[lastKey(keyOfOption(key))] = args[i+1]
		}
	}
	return given
}

// configure records the value of a key or an option, if their names show that it is an input.
func (t *trace) configure(section, key string, paths value) {
	if paths.element().texts == nil || !namesInput(section, key) {
		return
	}
	if !isPathLike(paths.element()) && !hasAny(wordsOf(key), pathWords) { // such as dataset: private
		return
	}

	for _, in := range t.inputsOf(paths) {
		isCertain := !in.IsUnclear && !slices.Contains(t.written, in.Pattern)
		if !isCertain || len(t.settings) >= maxTexts {
			continue
		}
		in.IsTree = true
		t.settings = append(t.settings, configured{section: section, key: key, input: in})
		if isSettingsName(in.Pattern) {
			t.readSettings(in.Pattern)
		}
	}
}

// configuredInputs returns the input paths that the program's settings name. It omits those whose use the trace has
// followed, because the program may read only one file of a directory, or the value of only one section.
func (t *trace) configuredInputs() (inputs []Input) {
	isUsed := make(map[string]bool) // the paths that have been touched, and the directories above them
	for file := range t.touched {
		for ; disk.IsInside(t.Root, file) && !isUsed[file]; file = filepath.Dir(file) {
			isUsed[file] = true
		}
	}

	isFollowed := make(map[string]bool)
	sections := make(map[string][]string) // those that have each key, unless their own names are those of inputs
	for _, s := range t.settings {
		isFollowed[s.key] = isFollowed[s.key] || isUsed[s.input.Pattern]
		isProfile := s.section != "" && !namesInput("", s.section)
		if isProfile && !slices.Contains(sections[s.key], s.section) {
			sections[s.key] = append(sections[s.key], s.section)
		}
	}

	for _, s := range t.settings {
		s.input.IsUnclear = len(sections[s.key]) > 1 // the program probably uses one of them, such as dev or prod
		s.input.IsOptional = true
		if !isFollowed[s.key] {
			inputs = append(inputs, s.input)
		}
	}
	return inputs
}
