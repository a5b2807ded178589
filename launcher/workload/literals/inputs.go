package literals

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Input is a path that the program may read.
type Input struct {
	// Pattern is clean, has slashes, and has a * for each part that the program computes. An element ** stands for any
	// number of directories. It is absolute if the local path is certain, as that of an imported module is.
	Pattern string
	// Source is the local file that has the path, or "" for the command itself.
	Source string

	OnlyTested bool // the program only asks whether the path exists
	HasBase    bool // the program puts a computed directory before the pattern, such as that of its own file
	IsComputed bool // some * stands for a computed part, so the program may read only one of the matches
	IsVague    bool // that applies to the first element
}

// computed stands for a part of a path that is not known. Where that is a variable, its name is between the braces, so that
// two uses of one path have the same text.
const computed = "{}"

// A value is a text that an expression of the program may have.
type value struct {
	text     string
	source   string // the file in which the text is written
	isPath   bool   // something shows that a plain word such as "data" is a path
	isOutput bool   // a variable or an option that had it has a name such as out_dir
}

// anyText is the list of values of a text that is not known.
func anyText() []value { return []value{{text: computed}} }

// machineDir is the list of values of a directory that each machine has, such as the home directory. It is not in the project.
func machineDir() []value { return []value{{text: "~"}} }

// maxValues limits the values of one expression.
const maxValues = 200

// concat returns each combination of two lists of values, joined by sep. An empty list stands for an unknown text.
func concat(left []value, sep string, right []value) (all []value) {
	isUnknown := func(values []value) bool { return len(values) == 0 || (len(values) == 1 && values[0].text == computed) }
	switch {
	case isUnknown(left) && isUnknown(right):
		return nil
	case len(left) == 0:
		left = anyText()
	case len(right) == 0, len(left)*len(right) > maxValues:
		right = anyText()
	}

	for _, l := range left {
		for _, r := range right {
			v := value{
				text:     l.text + sep + r.text,
				source:   cmp.Or(l.source, r.source),
				isPath:   l.isPath || r.isPath,
				isOutput: l.isOutput || r.isOutput,
			}
			if len(v.text) <= maxName {
				all = append(all, v)
			}
		}
	}
	return all
}

// union returns the values of both lists, without changing either.
func union(a, b []value) []value {
	if len(a) == 0 {
		return b
	}
	a = slices.Clip(a)
	for _, v := range b {
		if len(a) < maxValues && !slices.Contains(a, v) {
			a = append(a, v)
		}
	}
	return a
}

// isKnown reports whether something is known about the text of some value.
func isKnown(values []value) bool {
	return slices.ContainsFunc(values, func(v value) bool { return v.text != computed })
}

// named returns the values as those of a variable, a key or an option with the given name.
func named(name string, values []value) []value {
	if !isKnown(values) {
		return values
	}
	words := wordsOf(name)
	isPath := hasAny(words, pathWords)
	isOutput := hasAny(words, outputWords) && !hasAny(words, inputWords)

	values = slices.Clone(values)
	for i, v := range values {
		if v.text != computed {
			values[i].isPath = v.isPath || isPath
			values[i].isOutput = v.isOutput || isOutput
		}
	}
	return values
}

// asPaths returns the values with isPath set.
func asPaths(values []value) []value { return named("path", values) }

// A use is what a program does with a path.
type use int

const (
	read       use = iota // it is opened or listed
	passed                // it is given to an unknown function or program
	configured            // it is the value of a setting, which a library may get
	tested                // the program asks whether it exists
	written               // it is created or replaced
	removed
	extended // it is the start of a longer path
	useCount
)

// pathUses collects the paths of a program, by their use and their text.
type pathUses [useCount]map[string]value

func newPathUses() (u pathUses) {
	for i := range u {
		u[i] = make(map[string]value)
	}
	return u
}

// add records a use of some values. One that says nothing certain is a write if the name of the value suggests that.
func (u pathUses) add(how use, values []value) {
	for _, v := range values {
		kind := how
		isUncertain := how == passed || how == configured
		isPlainWord := !v.isPath && !strings.ContainsAny(v.text, "/.")
		switch {
		case v.text == "", v.text == computed, isUncertain && isPlainWord:
			continue
		case isUncertain && v.isOutput:
			kind = written
		}

		text := path.Clean(v.text)
		if _, isKnown := u[kind][text]; !isKnown && len(u[kind]) < maxNames {
			u[kind][text] = v
		}
	}
}

func (u pathUses) has(how use, text string) bool {
	_, ok := u[how][path.Clean(text)]
	return ok
}

// isInput reports whether a use of a path counts, given its other uses.
func (u pathUses) isInput(how use, text string) bool {
	isOwn := u.has(written, text) || u.has(removed, text)
	switch how {
	case passed:
		return !isOwn
	case configured:
		return !isOwn && !u.has(extended, text)
	case tested:
		return !u.has(removed, text)
	}
	return true
}

// Limits of the evaluation. A value moves through at least one call or file in each pass.
const (
	maxPasses     = 6
	maxStatements = 40_000 // no pass after the second starts when this many have been evaluated
)

// findInputs returns [Paths].Inputs. It evaluates the scripts until it finds no new value, because a variable or a function
// may be used before the text that defines it.
func (s *search) findInputs() []Input {
	if len(s.Calls) == 0 { // the job's script has no commands
		return nil
	}

	code := newCodeFlow(s.givenValues(), s.topNames())
	shell := newShellFlow()
	var settings []settingsFile
	var uses pathUses
	var start int // of the latest pass

	for pass := range maxPasses {
		uses = newPathUses()
		start = code.clock
		for _, file := range settings {
			code.addSettings(file, uses)
		}
		for _, script := range slices.Backward(s.code) { // modules precede the scripts that import them
			code.run(script, uses)
		}
		shell.run(uses, s.shell, s.makeCalls)

		more := s.findSettings(uses)
		settings = append(settings, more...)
		isDone := len(more) == 0 && code.lastChange <= start
		if pass > 0 && (isDone || code.statements > maxStatements) {
			break
		}
	}
	code.passPending(start, uses)

	for _, dir := range code.dirs {
		s.addWorkDir(filepath.Join(s.Calls[0].Dirs[0], filepath.FromSlash(dir.text)))
	}
	return s.listInputs(uses, shell)
}

// topNames returns the names with which a relative path of the program can start.
func (s *search) topNames() map[string]bool {
	names := make(map[string]bool)
	isListed := make(map[string]bool)
	for _, dir := range s.found.Dirs {
		for ; !isListed[dir] && disk.IsInside(s.Root, dir); dir = filepath.Dir(dir) {
			isListed[dir] = true
			entries, _ := os.ReadDir(dir) // nothing is sent from a directory that cannot be listed
			for _, d := range entries {
				names[d.Name()] = true
			}
		}
	}
	return names
}

// listInputs converts the uses of paths to inputs.
func (s *search) listInputs(uses pathUses, shell *shellFlow) (inputs []Input) {
	for _, how := range []use{read, passed, configured, tested} {
		for _, text := range slices.Sorted(maps.Keys(uses[how])) {
			if !uses.isInput(how, text) || shell.isBuilt(text) {
				continue
			}
			source := uses[how][text].source
			in, ok := s.inputOf(text)
			isPlainWord := !strings.ContainsAny(in.Pattern, "/.")
			if !ok || (how != read && in.IsVague && isPlainWord) {
				continue
			}

			in.Source = source
			in.OnlyTested = how == tested
			inputs = append(inputs, in)
			if isSettingsName(source) && !in.IsComputed { // the search for secrets has seen only the code
				s.add(text, source)
			}
		}
	}
	return inputs
}

// inputOf returns the input that a text means. Ok is false if the text is no path in a project, or would match any file.
func (s *search) inputOf(text string) (in Input, ok bool) {
	if file := s.inProject(text); file != "" && s.SamePath {
		return Input{Pattern: withWildcards(filepath.ToSlash(file))}, true
	}
	if strings.HasPrefix(text, "/") || strings.HasPrefix(text, "~") || strings.ContainsAny(withWildcards(text), ":\n\x00") {
		return in, false
	}

	elements := strings.Split(text, "/")
	isComputed := func(element string) bool { return element != "*" && withWildcards(element) == "*" }
	for len(elements) > 1 && isComputed(elements[0]) {
		in.HasBase = true
		elements = elements[1:]
	}
	for i, element := range elements {
		if element == "**" {
			continue
		}
		pattern := withWildcards(element)
		in.IsComputed = in.IsComputed || pattern != element
		if i == 0 {
			in.IsVague = in.IsComputed
		}
		for strings.Contains(pattern, "**") {
			pattern = strings.ReplaceAll(pattern, "**", "*")
		}
		elements[i] = pattern
	}

	in.Pattern = strings.Join(elements, "/")
	return in, strings.Trim(in.Pattern, "*?./_- ") != ""
}
