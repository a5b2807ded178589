package literals

import (
	"cmp"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Input is a path that the program reads.
type Input struct {
	// Pattern is a clean, absolute local path. It may have wildcards, and an element ** stands for any number of directories.
	Pattern string
	// Source is the local file that reads the path, or "" for the command itself.
	Source string

	OnlyTested bool // the program only tests for the path, or lists it
	IsTree     bool // it reads the content of a directory; otherwise one only has to exist
	IsUnclear  bool // it reads only some of the matches, and its text does not show which
	IsOptional bool // it reads the path only under a condition that is not known, or a file of settings merely names it
}

// localPath returns the local path that a text of the current process means, or "" if that is not known or is the host's.
func (t *trace) localPath(text string) string {
	text = strings.ReplaceAll(text, doubtful, "")
	own, isLocal := strings.CutPrefix(text, local)
	switch {
	case text == "", strings.ContainsAny(own, local+"\n"), strings.Contains(text, "://"):
		return ""
	case isLocal:
		return filepath.Clean(filepath.FromSlash(own))
	case path.IsAbs(text), filepath.IsAbs(text), text[0] == '~':
		if !t.SamePath {
			return ""
		}
		return t.inProject(text)
	case t.dir == "":
		return ""
	}
	return filepath.Join(t.dir, filepath.FromSlash(text))
}

var wildcards = strings.NewReplacer(unknown, "*", anyName, "*", anyNumber, "[0-9]*")

// inputOf returns the input that a text means. Ok is false unless the text itself says where the files are. A computed
// part must therefore follow a name, and a wildcard must not match everything around the program.
func (t *trace) inputOf(text string) (in Input, ok bool) {
	file := t.localPath(text)
	if file == "" {
		return in, false
	}

	if i := strings.IndexAny(text, computedMarks); i >= 0 {
		start := strings.ReplaceAll(text[:i], doubtful, "")
		followsName := start != "" && !strings.HasSuffix(start, "/")
		isAnywhere := !followsName && (start == "" || t.surroundsProgram(t.localPath(start)))
		if isAnywhere || strings.Contains(text[i:], "..") {
			return in, false
		}
	}
	if t.surroundsProgram(filepath.Clean(strings.TrimRight(file, `*./\`))) {
		return in, false
	}

	elements := strings.Split(file, string(filepath.Separator))
	for i, element := range elements {
		pattern := wildcards.Replace(element)
		for element != "**" && strings.Contains(pattern, "**") {
			pattern = strings.ReplaceAll(pattern, "**", "*")
		}
		elements[i] = pattern
	}
	// Each further ** would multiply the time of the search for matches.
	elements = slices.CompactFunc(elements, func(a, b string) bool { return a == "**" && b == "**" })
	in.Pattern = strings.Join(elements, string(filepath.Separator))
	in.Source = t.source
	in.IsUnclear = strings.ContainsAny(text, unknown+doubtful)
	return in, true
}

// surroundsProgram reports whether a directory contains the current directory or the project, or is that of the script.
func (t *trace) surroundsProgram(dir string) bool {
	isOfScript := t.source != "" && dir == filepath.Dir(t.source)
	hasCurrent := disk.IsInside(dir, t.dir) && disk.IsInside(dir, t.Calls[0].Dirs[0])
	return isOfScript || hasCurrent || disk.IsInside(dir, t.Root)
}

// inputsOf returns the inputs that a path or a list of paths means.
func (t *trace) inputsOf(paths value) (inputs []Input) {
	texts := paths.element().texts
	t.steps += len(texts)
	for _, text := range texts {
		if in, ok := t.inputOf(text); ok {
			inputs = append(inputs, in)
		}
	}
	return inputs
}

// add records an input, unless the program has written it before.
func (t *trace) add(in Input) {
	t.touched[in.Pattern] = true
	if in.IsUnclear && t.mayWrite[in.Pattern] { // such as the best model in the directory of this run
		return
	}

	t.steps += len(t.written) / 16
	isOwn := slices.ContainsFunc(t.written, func(written string) bool {
		if in.IsUnclear {
			return fixedDir(written) == fixedDir(in.Pattern)
		}
		return written == in.Pattern
	})
	if !isOwn && !t.ofTasks[in.Pattern] && len(t.inputs) < maxNames {
		in.IsOptional = t.unknownTests > 0
		t.inputs = append(t.inputs, in)

		// The first path counts too, because the command that makes the alias may fail or not run.
		original := t.originalPath(in.Pattern)
		if original != in.Pattern {
			in.Pattern = original
			t.inputs = append(t.inputs, in)
		}
	}
}

// fixedDir returns the innermost directory above a pattern that has no wildcard.
func fixedDir(pattern string) string {
	before, _, _ := strings.Cut(pattern, "*")
	return filepath.Dir(before)
}

// read records that the program reads files. It returns the content of a file of settings.
func (t *trace) read(paths value) (content value) {
	t.consume(paths, ReadsAllStdin)
	inputs := t.inputsOf(paths)
	var contents []value
	for _, in := range inputs {
		t.add(in)
		if !in.IsUnclear && isSettingsName(in.Pattern) {
			contents = append(contents, t.readSettings(in.Pattern))
		}
	}
	if len(contents) != 1 {
		return value{}
	}
	return contents[0]
}

// readTrees records that the program reads files, or directories with their content.
func (t *trace) readTrees(paths value) {
	for _, in := range t.inputsOf(paths) {
		in.IsTree = true
		t.add(in)
	}
}

// readSome records that the program reads a part of some directories, which its text does not show.
func (t *trace) readSome(dirs value) {
	for _, in := range t.inputsOf(dirs) {
		in.IsTree = true
		in.IsUnclear = true
		t.add(in)
	}
}

// consume records a use of a stream, which may be the standard input.
func (t *trace) consume(stream value, use StdinUse) {
	switch {
	case stream.single() == stdinPath:
		t.useStdin(use)
	case slices.ContainsFunc(stream.texts, func(text string) bool { return strings.HasPrefix(text, stdinPath) }):
		t.useStdin(MayReadStdin)
	}
}

// test records that the program asks which of some paths exist. It returns yes for a single one that does.
func (t *trace) test(paths value) truth {
	inputs := t.inputsOf(paths)
	for _, in := range inputs {
		in.OnlyTested = true
		if !in.IsUnclear {
			t.add(in)
		}
	}

	isSingle := len(inputs) == 1 && paths.isExact()
	if isSingle && !t.removed[inputs[0].Pattern] && t.modeOf(inputs[0].Pattern) != fs.ModeIrregular {
		return yes
	}
	return maybe
}

// testNames records that the program compares some texts with another. If they are the names in a listing, it may exclude
// private files in that way, and the listing becomes unclear.
func (t *trace) testNames(names value) {
	for _, text := range names.texts {
		if isPattern(text) {
			t.filtered[wildcards.Replace(path.Base(strings.ReplaceAll(text, doubtful, "")))] = true
		}
	}
}

// testSuffix is [trace.testNames] for a program that asks for an extension, unless the listing has only one.
func (t *trace) testSuffix(names value) {
	if path.Ext(names.single()) == "" {
		t.testNames(names)
	}
}

// isFiltered reports whether [trace.testNames] has seen an element of a pattern.
func (t *trace) isFiltered(pattern string) bool {
	return slices.ContainsFunc(strings.Split(pattern, string(filepath.Separator)), func(element string) bool { return t.filtered[element] })
}

// write records that the program creates or replaces files.
func (t *trace) write(paths value) {
	for _, in := range t.inputsOf(paths) {
		t.touched[in.Pattern] = true
		t.mayWrite[in.Pattern] = true
		t.written = append(t.written, in.Pattern)
	}
}

// remove records that the program removes files. With isTree, it also removes directories with their content.
func (t *trace) remove(paths value, isTree bool) {
	t.write(paths)
	for _, in := range t.inputsOf(paths) {
		t.removed[in.Pattern] = true

		isCertain := t.unknownTests == 0 && !in.IsUnclear
		if isCertain && len(t.found.Removed) < maxNames {
			in.IsTree = isTree
			t.found.Removed = append(t.found.Removed, in)
		}
	}
}

// finishInputs returns [Paths].Inputs.
func (t *trace) finishInputs() []Input {
	inputs := slices.DeleteFunc(t.inputs, func(in Input) bool { return in.OnlyTested && t.removed[in.Pattern] })
	inputs = append(inputs, t.configuredInputs()...)
	for i := range inputs {
		inputs[i].IsUnclear = inputs[i].IsUnclear || t.isFiltered(inputs[i].Pattern)
	}
	slices.SortStableFunc(inputs, func(a, b Input) int { return cmp.Compare(a.Pattern, b.Pattern) })
	inputs = slices.Compact(inputs)

	for _, in := range inputs {
		isCertain := !in.OnlyTested && !in.IsUnclear && !strings.Contains(in.Pattern, "*")
		if isCertain { // the search for secrets has seen only the paths that are written out
			t.addFile(in.Pattern, in.Source)
		}
	}
	return inputs
}
