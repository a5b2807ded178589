package literals

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// An effect is what a function of a library does with paths.
type effect int

const (
	hasNoKnownEffect effect = iota

	reads     // its first argument is a file that it reads
	readsTree // that may be a directory
	opens     // it reads or writes that, depending on a mode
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
		`load loadtxt genfromtxt fromfile loadmat imread safe_load full_load load_file load_from_checkpoint
			load_weights load_workbook loadfile read readlines readrds readdlm readfile readfilesync createreadstream eachline fread scan
			read_text read_bytes open_mfdataset scan_csv
			fromjson parsefile getsize`: reads,
		"from_pretrained imagefolder load_from_disk load_model open_dataset open_zarr read_parquet scan_parquet": readsTree,
		"open opensync fopen zipfile gzipfile h5open h5py.file netcdf4.dataset memmap":                           opens,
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
		"add_argument add_option add_subparsers make_option click.option click.argument":         addsOption,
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
	case readsTree:
		t.readTrees(first)
	case opens:
		return t.open(first, c)
	case writes:
		t.write(writtenBy(name, c))
	case removes:
		if !c.receiver.isList {
			t.remove(first, strings.HasSuffix(name, "rmtree"))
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
		t.readLine(first, c)
	case exits:
		t.mayHaveExited = true
	case callsBack:
		return t.callForEach(c)
	case runsCommand:
		t.startCommand(first, c)
	case addsOption:
		t.addOption(c)
	default:
		t.noteRename(name, c)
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
