package literals

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// An effect is what a function of a library does with paths.
type effect int

const (
	hasNoKnownEffect effect = iota

	reads // its first argument is a file that it reads
	opens // it reads or writes that, depending on a mode
	writes
	removes
	tests
	listsNames
	listsMatches
	copies

	forwards  // it returns its first argument
	collects  // likewise, and it reads a stream to its end
	readsLine // of the standard input, unless it gets a stream
	exits
	callsBack // it calls a function for the elements of a list
	runsCommand
	addsOption
)

// effects has the common functions of Python, R, Julia and JavaScript, by their names in lower case.
var effects = sync.OnceValue(func() map[string]effect {
	return tableOf(map[string]effect{
		`load loadtxt genfromtxt fromfile loadmat imread safe_load full_load load_file load_from_disk load_from_checkpoint load_model
			load_weights load_workbook loadfile read readlines readrds readdlm readfile readfilesync createreadstream eachline fread scan
			read_text read_bytes open_dataset open_mfdataset open_zarr scan_csv scan_parquet from_pretrained imagefolder
			fromjson parsefile getsize`: reads,
		"open opensync fopen zipfile gzipfile h5open h5py.file netcdf4.dataset memmap": opens,
		`save savez savez_compressed savetxt savefig saverds save_pretrained write_text write_bytes writefile writefilesync writelines
			writedlm fwrite imwrite ggsave touch urlretrieve`: writes,
		"remove unlink unlinksync rmtree rmdir rm rmsync file.remove":                 removes,
		"exists existssync isfile isdir ispath is_file is_dir file.exists dir.exists": tests,
		"listdir readdir readdirsync scandir iterdir list.files walk walkdir":         listsNames,
		"glob iglob rglob sys.glob":              listsMatches,
		"copy copy2 copyfile copytree file.copy": copies,

		`str string int fspath abspath realpath normpath normalizepath expanduser absolute as_posix strip rstrip trim tostring as.integer
			as.numeric as.character number parseint tqdm reader dictreader textiowrapper gzfile vars
			enumerate`: forwards,
		"list tuple set sorted reversed sort sum min max":              collects,
		"input readline next":                                          readsLine,
		"exit _exit quit stop":                                         exits,
		"map imap imap_unordered starmap submit lapply sapply foreach": callsBack,
		"system popen check_call check_output getoutput execsync subprocess.run subprocess.call": runsCommand,
		"add_argument add_option make_option click.option click.argument":                        addsOption,
	})
})

// effectOf returns the effect of a function. Names such as read_csv and write.table need no entry.
func effectOf(qualifier, name string) effect {
	if e, ok := effects()[qualifier+"."+name]; ok {
		return e
	}
	if e, ok := effects()[name]; ok {
		return e
	}

	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	switch {
	case hasPrefix("read_"), hasPrefix("read."):
		return reads
	case hasPrefix("write_"), hasPrefix("write."), hasPrefix("to_"):
		return writes
	}
	return hasNoKnownEffect
}

// fileKeywords name the file in a call that reads one.
var fileKeywords = strings.Fields("file filename fname filepath filepath_or_buffer path pathname root con")

// callLibrary follows a call of a function that the program does not define.
func (t *trace) callLibrary(c call) value {
	name := strings.ToLower(c.name)
	if v, ok := t.computeText(name, c); ok {
		return v
	}
	if v, ok := t.askProcess(name, c); ok {
		return v
	}

	// A method of a path or a stream acts on its receiver.
	if c.receiver.texts != nil {
		c.args = slices.Insert(c.args, 0, c.receiver)
	}
	first := c.at(0, fileKeywords...)

	switch effectOf(strings.ToLower(c.qualifier), name) {
	case reads:
		return t.callReader(name, first, c)
	case opens:
		return t.open(first, c)
	case writes:
		t.write(writtenBy(name, c))
	case removes:
		if !c.receiver.isList {
			t.remove(first)
		}
	case tests:
		return t.test(first).value()
	case listsNames:
		return t.listNames(name, first, c)
	case listsMatches:
		return t.listMatches(name, c)
	case copies:
		t.copy(c)
	case forwards:
		return first
	case collects:
		t.consume(first, ReadsAllStdin)
		if first.single() != stdinPath && !slices.Contains([]string{"sum", "min", "max"}, name) {
			return first
		}
	case readsLine:
		t.readLine(name, first, c)
	case exits:
		t.mayHaveExited = true
	case callsBack:
		return t.callForEach(c)
	case runsCommand:
		t.startCommand(first, c)
	case addsOption:
		t.addOption(c)
	default:
		t.callUnknown(c)
	}
	return value{}
}

// writtenBy returns the file of a call that writes one. Some functions take the data first.
func writtenBy(name string, c call) value {
	if len(c.args) == 0 || c.receiver.texts != nil || strings.HasPrefix(name, "writefile") {
		return c.at(0, fileKeywords...)
	}
	return listValue(append(slices.Clone(c.args[:min(2, len(c.args))]), c.at(-1, fileKeywords...)))
}

// computeText evaluates a function that builds a path, a text or a list, if the call is to one.
func (t *trace) computeText(name string, c call) (v value, ok bool) {
	first := c.at(0)
	isOfText := c.receiver.texts != nil
	switch name {
	case "join", "joinpath", "path", "purepath", "file.path", "resolve":
		if name == "join" && isOfText {
			return joinAll(first.items, func(a, b value) value { return concat(concat(a, c.receiver), b) }), true
		}
		if isOfText {
			c.args = slices.Insert(c.args, 0, c.receiver)
		}
		if len(c.args) == 0 {
			return textValue("."), true
		}
		return joinAll(c.args, joinPaths), true
	case "here":
		return joinAll(slices.Insert(c.args, 0, localValue(t.Root)), joinPaths), true
	case "paste0":
		return joinAll(c.args, concat), true
	case "paste":
		separator, hasSeparator := c.keywords["sep"]
		return joinAll(c.args, func(a, b value) value { return concat(concat(a, separator), b) }), hasSeparator
	case "sprintf":
		return sprintf(first.single(), listValue(c.args[min(1, len(c.args)):])), true
	case "format":
		return formatCall(c), isOfText
	case "dirname":
		return parentOf(first), true
	case "basename":
		return baseOf(first), true
	case "splitext":
		return listValue([]value{withoutExtension(first), {}}), true
	case "with_name":
		return joinPaths(parentOf(c.receiver), first), true
	case "with_suffix":
		return concat(withoutExtension(c.receiver), first), true
	case "replace":
		isSimple := first.isExact() && c.at(1).isExact()
		return c.receiver.mapTexts(strings.NewReplacer(first.single(), c.at(1).single()).Replace), isOfText && isSimple
	case "lower":
		return c.receiver.mapTexts(strings.ToLower), !strings.Contains(c.receiver.single(), local)
	case "zfill":
		return padded(c.receiver, first.single()), true
	case "split":
		return split(c.receiver, first), true
	case "endswith":
		return forAll(c.receiver, func(text string) bool { return strings.HasSuffix(text, first.single()) }).value(), first.isExact()
	case "len", "length":
		return lengthOf(first), true
	case "is.null":
		return compare(first, "==", no.value()).value(), true
	case "range":
		return rangeOf(c.args), true
	case "c":
		return listValue(c.args), true
	case "dict":
		return value{object: &scope{names: c.keywords}}, true
	case "slice":
		return sliced(c.receiver, first, false, len(c.args) == 1), true
	case "enumerate":
		return listValue([]value{listValue([]value{textValue(anyNumber), first.element()})}), first.single() != stdinPath
	case "get":
		if c.receiver.object == nil {
			return value{}, false
		}
		if _, isSet := c.receiver.object.lookUp(first.single()); !isSet {
			return oneOf([]value{c.at(1), {}}), true // the object may have entries that the trace has not seen
		}
		return entries(c.receiver, first), true
	}
	return value{}, false
}

// joinAll joins some values in turn. R's lists count as each of their items.
func joinAll(parts []value, join func(a, b value) value) (whole value) {
	for i, part := range parts {
		if i == 0 {
			whole = part.element()
		} else {
			whole = join(whole, part.element())
		}
	}
	return whole
}

// formatCall evaluates Python's method format.
func formatCall(c call) value {
	next := inTurn(c.args)
	return fill(c.receiver.single(), func(field string) value {
		if i, ok := textValue(field).number(); ok {
			return c.at(i)
		}
		if field == "" {
			return next(field)
		}
		return c.keywords[field]
	})
}

func split(text, separator value) value {
	if !text.isExact() || len(text.texts) > 1 || !separator.isExact() {
		return value{}
	}
	var items []value
	for part := range strings.SplitSeq(text.single(), separator.single()) {
		items = append(items, textValue(part))
	}
	return listValue(items)
}

func rangeOf(args []value) value {
	if len(args) == 1 {
		args = []value{textValue("0"), args[0]}
	}
	if len(args) != 2 {
		return textValue(anyNumber)
	}
	return sequence([]value{args[0], arithmetic(args[1], "-", textValue("1"))})
}

// askProcess evaluates a function that concerns the process or its code, if the call is to one.
func (t *trace) askProcess(name string, c call) (v value, ok bool) {
	first := c.at(0)
	switch name {
	case "getcwd", "getwd", "cwd", "pwd":
		return t.currentDir(), true
	case "chdir", "setwd", "cd":
		t.changeDir(first)
	case "get", "getenv", "sys.getenv":
		if c.qualifier == "environ" || name != "get" {
			fallback, hasFallback := c.argument(1, "default", "unset")
			if !hasFallback {
				fallback = no.value()
			}
			return t.environment(first.single(), fallback), true
		}
		return value{}, false
	case "isatty":
		return no.value(), c.receiver.single() == stdinPath
	case "commandargs":
		if c.at(0, "trailingOnly").truth() == yes {
			return listValue(t.interpreter.args), true
		}
	case "parse_args", "parse_known_args":
		return t.parseCall(name, c), true
	case "main":
		t.startHydra(c)
		return value{}, false
	case "file":
		if t.interpreter.language != rLanguage {
			return value{}, false
		}
		return t.connection(c), true
	case "require":
		return t.require(first.single()), true
	case "source", "include":
		t.include(name, first)
	case "exec":
		t.applyOverrides()
	case "insert", "append":
		t.extend(c)
	default:
		return value{}, false
	}
	return value{}, true
}

// connection evaluates R's function file, which opens nothing unless it has a mode.
func (t *trace) connection(c call) value {
	file := c.at(0)
	if file.single() == "stdin" {
		return textValue(stdinPath)
	}
	if _, hasMode := c.argument(1, "open"); hasMode {
		return t.open(file, c)
	}
	return file
}

// include follows a script that runs in the current scope. Julia finds it next to the current one.
func (t *trace) include(name string, script value) {
	if t.interpreter.language == python {
		return
	}
	if name == "include" {
		script = joinPaths(parentOf(t.ownFile()), script)
	}
	for _, file := range t.scriptOf(script) {
		t.runSource(file)
	}
}

// extend follows a call that adds an item to a list in a variable, or a directory to Python's path.
func (t *trace) extend(c call) {
	item := c.at(len(c.args) - 1)
	if c.qualifier == "path" {
		t.interpreter.dirs = append(slices.Clip(t.interpreter.dirs), t.localPath(item.single()))
		return
	}
	if _, isLocal := t.scope.names[c.qualifier]; !isLocal {
		return
	}

	if c.receiver.isList && c.name == "append" {
		t.scope.names[c.qualifier] = listValue(append(slices.Clip(c.receiver.items), item))
	} else {
		t.scope.names[c.qualifier] = value{texts: mergeAll([]value{c.receiver.element(), item}).texts}
	}
}

// callReader follows a call that reads a file or a stream.
func (t *trace) callReader(name string, file value, c call) value {
	isOfStdin := !c.isMethod && len(c.args) == 0 && (name == "readlines" || name == "eachline")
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

func (t *trace) readLine(name string, stream value, c call) {
	readsStdin := !c.isMethod && (name == "input" || (name == "readline" && len(c.args) == 0))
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

	givesPaths := name == "iterdir" || c.at(-1, "full.names", "join").truth() == yes
	switch {
	case givesPaths:
		return matches
	case isRecursive, name == "scandir":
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
	if _, hasFilter := c.keywords["ignore"]; hasFilter {
		t.readSome(c.args[0])
	} else {
		t.read(c.args[0])
	}
	t.write(c.args[1])
}

// callForEach follows a call such as map(f, items) or lapply(items, f).
func (t *trace) callForEach(c call) value {
	if c.receiver.isList {
		c.args = append(c.args, c.receiver)
	}
	callee := c.at(0)
	items := c.at(1)
	if callee.function == nil && items.function != nil {
		callee, items = items, callee
	}

	if c.name == "map" && items.single() == stdinPath { // it reads when its result is used
		return items
	}
	if c.name == "starmap" || len(c.args) > 2 {
		t.callUnknown(c)
		return value{}
	}
	return value{texts: t.callBack(callee, items.element()).texts}
}

// startCommand follows a call that runs a shell command line, or a list of words.
func (t *trace) startCommand(line value, c call) {
	t.inSubprocess(func() {
		if dir, hasDir := c.keywords["cwd"]; hasDir {
			t.changeDir(dir)
		}
		// Whether the child gets the standard input depends on more than is known here.
		_, hasInput := c.argument(-1, "input", "stdin")
		t.hasStdin = t.hasStdin && !hasInput
		t.isConditional = true

		if line.isList {
			words := slices.Clone(line.items)
			if len(words) > 0 && words[0].isUnknown() { // such as sys.executable
				words[0] = textValue("python")
			}
			t.runCommand(words)
		}
		for _, text := range line.texts[:min(len(line.texts), maxCallsOfFunction)] {
			t.runShellText(strings.ReplaceAll(text, unknown, "$(:)"), t.source, value{}, nil)
		}
	})
}

// callUnknown follows a call of which nothing is known. It may call the functions that it gets, and only the name of a
// keyword shows what it does with a path.
func (t *trace) callUnknown(c call) {
	args := c.args
	for _, keyword := range slices.Sorted(maps.Keys(c.keywords)) {
		t.configure("", keyword, c.keywords[keyword])
		args = append(args, c.keywords[keyword])
	}

	for _, arg := range args {
		t.consume(arg, MayReadStdin)
		if arg.function != nil && arg.function.class == nil {
			t.perhaps(func() { t.callFunction(arg.function, call{isSpread: len(t.interpreter.args) > 0}) })
		}
	}
}
