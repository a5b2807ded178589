package literals

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// callReader follows a call that reads a file or a stream.
func (t *trace) callReader(name string, file value, c call) value {
	_, hasFile := c.argument(0, fileKeywords...)
	isOfStdin := !c.isMethod && !hasFile && (name == "readlines" || name == "eachline")
	if isOfStdin || (name == "readfilesync" && file.single() == "0") {
		file = textValue(stdinPath)
	}

	hasLimit := len(c.args) > 1 && c.receiver.single() == stdinPath
	for _, keyword := range []string{"n", "nrows", "nmax", "max_rows", "chunksize"} {
		_, isGiven := c.keywords[keyword]
		hasLimit = hasLimit || isGiven
	}
	if hasLimit && file.single() == stdinPath {
		t.useStdin(ReadsSomeStdin)
		return value{}
	}

	switch {
	case file.object != nil: // it is the content of a file that is open
		return file
	case c.receiver.object != nil && file.isUnknown():
		return c.receiver
	case name == "load" && !isPathLike(file): // many libraries load things by their names
		return value{}
	}
	return t.read(file)
}

// isPathLike reports whether a text has a directory or an extension.
func isPathLike(v value) bool {
	return slices.ContainsFunc(v.texts, func(text string) bool { return strings.ContainsAny(text, "/.") })
}

// open follows a call that opens a file with a mode.
func (t *trace) open(file value, c call) value {
	mode, hasMode := c.argument(1, "mode", "open", "flags")
	switch {
	case file.single() == "0", file.single() == stdinPath:
		return textValue(stdinPath)
	case !hasMode, strings.HasPrefix(mode.single(), "r"):
		return t.read(file)
	case strings.HasPrefix(mode.single(), "w"), strings.HasPrefix(mode.single(), "x"):
		t.write(file)
	}
	return value{}
}

func (t *trace) readLine(stream value, c call) {
	_, isRedefined := t.scope.lookUp(c.name)
	isBuiltin := !c.isMethod && !isRedefined
	isOfPython := t.interpreter.language == python && c.name == "input" // Input is a layer of Keras
	isOfJulia := t.interpreter.language == julia && c.name == "readline" && len(c.args) == 0
	readsStdin := isBuiltin && (isOfPython || isOfJulia)
	switch {
	case c.qualifier == "fileinput":
		t.readArguments(c)
	case readsStdin:
		t.useStdin(ReadsSomeStdin)
	default:
		t.consume(stream, ReadsSomeStdin)
	}
}

// readArguments follows Python's fileinput.input, which reads some files, or else the standard input.
func (t *trace) readArguments(c call) {
	files, isGiven := c.argument(0, "files")
	if !isGiven {
		files = listValue(t.interpreter.args)
	}
	t.read(files)
	if files.truth() == no {
		t.useStdin(ReadsAllStdin)
	}
}

// extensionPattern matches a regular expression of R for the files with one extension, and captures that.
var extensionPattern = lazyregexp.New(`^(?:\.?\*)?(?:\\\\)?(\.\w+)\$?$`)

// listNames follows a call that lists a directory.
func (t *trace) listNames(name string, dir value, c call) value {
	suffix := t.interpreter.suffix
	if pattern, hasPattern := c.argument(1, "pattern"); hasPattern && name == "list.files" {
		m := extensionPattern.FindStringSubmatch(pattern.single())
		if m == nil {
			t.readSome(dir)
			return value{}
		}
		suffix = m[1]
	}
	if name == "list.files" && len(c.args) == 0 && dir.isUnknown() {
		dir = textValue(".")
	}

	isRecursive := strings.HasPrefix(name, "walk") || c.keywords["recursive"].truth() == yes
	if isRecursive {
		dir = joinPaths(dir, textValue("**"))
	}
	matches := joinPaths(dir, textValue("*"+suffix))
	t.test(matches)

	givesPaths := name == "iterdir" || name == "scandir" || c.at(-1, "full.names", "join").truth() == yes
	switch {
	case givesPaths:
		return matches
	case strings.HasPrefix(name, "walk"): // each round has a directory, and the names of its directories and files
		names := textValue(anyName)
		return listValue([]value{listValue([]value{names, names, names})})
	case isRecursive:
		return value{}
	}
	return textValue(anyName + suffix)
}

// listMatches follows a call that lists the files which match a pattern.
func (t *trace) listMatches(name string, c call) value {
	pattern := c.at(0, "pathname")
	dir, hasDir := c.argument(-1, "root_dir", "cwd")
	isOfModule := c.qualifier == "glob" || !c.isMethod
	switch {
	case c.receiver.texts != nil:
		dir = c.receiver
		pattern = c.at(1)
	case !hasDir && isOfModule:
		dir = textValue("")
	}

	if name == "rglob" {
		dir = joinPaths(dir, textValue("**"))
	}
	matches := joinPaths(dir, pattern)
	t.test(matches)
	return matches
}

func (t *trace) copy(c call) {
	if len(c.args) < 2 {
		return
	}
	_, hasFilter := c.keywords["ignore"]
	switch {
	case hasFilter:
		t.readSome(c.args[0])
	case c.name == "copytree":
		t.readTrees(c.args[0])
	default:
		t.read(c.args[0])
	}
	t.write(c.args[1])
}
