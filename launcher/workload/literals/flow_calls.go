package literals

import (
	"path"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A callSite is the call of a function or a method.
type callSite struct {
	qualifier string // the name before the last dot; may be empty
	name      string
	receiver  []value
	arguments []token
}

// An argument is an evaluated argument of a call.
type argument struct {
	keyword string // empty for a positional one
	values  []value
}

// An effect is what a function does with the paths that it gets.
type effect int

const (
	isUnknown    effect = iota
	ignores             // it takes messages, names or keys
	forwards            // it returns its arguments or its receiver
	joinsPath           // it joins its arguments with slashes
	joinsText           // it joins them without a separator
	formats             // it fills the fields of a format string
	takesParent         // it returns the directory of a path
	looksUp             // it returns the value of a key, or a default
	addsOption          // it declares an option of the command line
	findsHome           // it returns a directory of the machine
	entersDir           // it changes the current directory
	runsCommand         // it runs a program
	opens               // it reads or writes, depending on a mode
	listsMatches        // it reads the files that match a pattern
	writesAll           // each path among its arguments is an output
	reads
	tests
	writes
	removes
)

// effects has the common functions of Python, R, Julia, JavaScript and Java, by their names in lower case.
var effects = sync.OnceValue(func() map[string]effect {
	return tableOf(map[string]effect{
		`print println printf cat message warning stop log debug info warn error exception critical exit write writelines len startswith
			endswith basename relpath isinstance getattr hasattr setattr getlogger loads dumps title set_title xlabel ylabel set_description
			argumentparser compile match search sub gsub grepl library create_dataset create_group`: ignores,
		`str string fspath abspath realpath normpath normalizepath expanduser resolve absolute as_posix sorted list tuple set c
			enumerate zip tqdm reversed items values strip`: forwards,
		"join joinpath path purepath here file.path paths.get path.of": joinsPath,
		"paste0":                    joinsText,
		"format sprintf":            formats,
		"dirname":                   takesParent,
		"get getenv setdefault pop": looksUp,
		"add_argument option make_option add_option define_string": addsOption,
		"home homedir gettempdir mkdtemp tempdir tmpdir":           findsHome,
		"chdir setwd cd": entersDir,
		"system system2 popen check_call check_output getoutput execsync subprocess.run subprocess.call": runsCommand,
		"open fopen opensync file gzfile zipfile gzipfile h5open dataset memmap hdfstore":                opens,
		"glob iglob rglob": listsMatches,
		`listdir scandir walk walkdir iterdir list.files list.dirs source include scan fread imread genfromtxt fromfile connect
			getsize`: reads,
		"exists existssync isfile isdir ispath is_file is_dir file.exists dir.exists":                                tests,
		"mkdir mkdirs mkdirsync makedirs mkpath dir.create touch sink png pdf svg jpeg ggsave fwrite imwrite imsave": writes,
		"save_pretrained urlretrieve":                     writes,
		"modelcheckpoint":                                 writesAll,
		"remove unlink unlinksync rmtree rmdir rm rmsync": removes,
	})
})

// effectOf is a cache for the function of that name.
func (f *codeFlow) effectOf(c callSite) effect {
	key := [2]string{c.qualifier, c.name}
	e, ok := f.effects[key]
	if !ok {
		e = effectOf(c)
		f.effects[key] = e
	}
	return e
}

// effectOf returns the effect of a function. Most that read or write a file say so in their names.
func effectOf(c callSite) effect {
	name := strings.ToLower(c.name)
	if e, ok := effects()[strings.ToLower(c.qualifier)+"."+name]; ok {
		return e
	}
	if c.qualifier == "read" || c.qualifier == "write" { // as in read.csv
		return effectOf(callSite{name: c.qualifier + "_" + name})
	}
	if e, ok := effects()[name]; ok {
		return e
	}

	words := wordsOf(c.name)
	hasWord := func(prefixes ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(word, prefix) })
		})
	}
	switch {
	case hasWord("error", "exception"):
		return ignores
	case hasWord("read", "load", "pretrained"):
		return reads
	case hasWord("write", "save", "dump", "export", "append", "handler", "logger") && name != "append", strings.HasPrefix(name, "to_"):
		return writes
	case hasWord("open"):
		return opens
	}
	return isUnknown
}

// outputMode matches a mode in which a file is opened without its content being read.
var outputMode = lazyregexp.New(`^([wx][bt+]{0,2}|a[bt]?|w[:|]\w*|>>?)$`)

// call evaluates a call, and returns its values.
func (f *codeFlow) call(c callSite) []value {
	args := f.arguments(c.arguments)
	if !isKnown(c.receiver) {
		c.receiver = nil
	}
	var positional [][]value
	var all []value
	for _, a := range args {
		if a.keyword == "" {
			positional = append(positional, a.values)
			all = union(all, a.values)
		}
	}
	hasValues := len(c.receiver) > 0 || slices.ContainsFunc(args, func(a argument) bool { return isKnown(a.values) })

	// A method of another class may have the name of the project's function, so both effects apply.
	e := f.effectOf(c)
	fn := f.functions[c.name]
	f.dependOn(c.name)
	if fn == nil && hasValues {
		f.dependOn(definitionOf(c.name))
	}
	if fn != nil {
		f.bind(fn, args)
		isOwn := c.qualifier == "self" || (c.qualifier == "" && c.name != "open")
		if isOwn || e == isUnknown {
			return fn.results
		}
	}
	if !hasValues && e != findsHome {
		return nil
	}

	switch e {
	case ignores: // no argument is a path
	case forwards:
		return union(c.receiver, all)
	case joinsPath, joinsText:
		return f.joinArguments(c, e, positional)
	case formats:
		return format(c.receiver, args)
	case takesParent:
		return parents(all)
	case looksUp:
		if c.qualifier == "environ" || strings.EqualFold(c.name, "getenv") {
			return f.variableOfProcess(args)
		}
		return f.lookUp(args)
	case addsOption:
		f.addOption(args)
	case findsHome:
		return machineDir()
	case entersDir:
		f.dirs = union(f.dirs, all)
		f.use(tested, all)
	case runsCommand:
		for _, v := range all {
			f.addCommand(v)
		}
	case writesAll:
		for _, a := range args {
			f.use(written, a.values)
		}
	case isUnknown:
		f.passAll(c, args)
		return c.receiver
	default:
		f.access(c, e, args)
	}
	return nil
}

func (f *codeFlow) arguments(tokens []token) (args []argument) {
	for _, item := range splitAt(tokens, ",;") {
		switch {
		case len(item) > 2 && item[1].isOperator("="):
			args = append(args, argument{keyword: item[0].text, values: f.expression(item[2:])})
		case len(item) > 0:
			args = append(args, argument{values: f.expression(item)})
		}
	}
	return args
}

// bind gives the arguments of a call to a function of the project.
func (f *codeFlow) bind(fn *function, args []argument) {
	for i, a := range args {
		name := a.keyword
		if name == "" && i < len(fn.parameters) {
			name = fn.parameters[i]
		}
		if !slices.Contains(fn.parameters, name) {
			f.use(passed, named(name, a.values))
			continue
		}

		fn.arguments[name] = f.extend(argumentsOf(fn.name), fn.arguments[name], named(name, a.values))
	}
}

func (f *codeFlow) joinArguments(c callSite, e effect, parts [][]value) []value {
	isOfString := c.name == "join" && c.qualifier == "" && len(c.receiver) > 0 // as in " ".join(words)
	if c.name == "joinpath" && len(c.receiver) > 0 {
		parts = slices.Insert(parts, 0, c.receiver)
	}
	if len(parts) == 0 {
		return nil
	}

	joined := parts[0]
	if c.name == "here" {
		joined = f.join(nil, joined)
	}
	for _, part := range parts[1:] {
		if e == joinsPath {
			joined = f.join(joined, part)
		} else {
			f.use(extended, joined)
			joined = concat(joined, "", part)
		}
	}

	if e == joinsText || isOfString {
		return joined
	}
	return asPaths(joined)
}

// format returns the values of "{}/x".format(a) or sprintf("%s/x", a). Only the first field is filled.
func format(receiver []value, args []argument) []value {
	switch {
	case len(receiver) > 0 && len(args) > 0:
		return fill(receiver, "{"+args[0].keyword+"}", args[0].values)
	case len(args) > 1:
		return fill(args[0].values, "%s", args[1].values)
	}
	return receiver
}

// lookUp returns the values of a call such as settings.get("key", "default").
func (f *codeFlow) lookUp(args []argument) (values []value) {
	if len(args) == 0 {
		return nil
	}
	for _, a := range args[1:] {
		values = union(values, a.values)
	}
	if len(args[0].values) != 1 {
		return values
	}
	key := args[0].values[0].text
	return union(named(key, values), f.entry(key))
}

// variableOfProcess returns the values of a call such as os.getenv("NAME", "default").
func (f *codeFlow) variableOfProcess(args []argument) []value {
	hasName := len(args) > 0 && len(args[0].values) == 1
	if hasName && args[0].values[0].text == "HOME" {
		return machineDir()
	}
	return union(f.lookUp(args), anyText()) // the variable may be set
}

// addOption records the default of an option, unless the command gives that option.
func (f *codeFlow) addOption(args []argument) {
	var name string
	var fallback []value
	for _, a := range args {
		if a.keyword == "default" {
			fallback = a.values
		}
		for _, v := range a.values {
			isName := a.keyword == "" && (name == "" || strings.HasPrefix(v.text, "--"))
			if isName {
				name = v.text
			}
		}
	}
	f.addSetting(keyOfOption(name), fallback)
}

// addCommand adds the words of a command that a script builds from its variables.
func (f *codeFlow) addCommand(line value) {
	previous := ""
	for word := range strings.FieldsSeq(line.text) {
		v := value{text: word, source: line.source, isPath: line.isPath, isOutput: line.isOutput}
		v.isOutput = v.isOutput || strings.HasSuffix(previous, ">")
		if !strings.HasPrefix(previous, "-") {
			previous = ""
		}
		f.use(passed, named(previous, []value{v}))
		previous = word
	}
}

// passAll adds the arguments of an unknown function. A plain word is a path if a class or a function for data gets it.
func (f *codeFlow) passAll(c callSite, args []argument) {
	isClass := c.name != "" && unicode.IsUpper(rune(c.name[0]))
	takesPath := isClass || hasAny(wordsOf(c.name), pathWords) || strings.HasPrefix(c.name, "copy")
	isCopy := slices.Contains([]string{"copy", "copy2", "copyfile", "copytree", "move", "rename", "cp", "mv"}, c.name)

	for i, a := range args {
		values := named(a.keyword, a.values)
		switch {
		case isCopy && i == 1:
			f.use(written, values)
		case i == 0 && a.keyword == "" && takesPath:
			f.use(passed, asPaths(values))
		default:
			f.use(passed, values)
		}
	}

	if c.name == "main" || c.name == "initialize" {
		f.addHydraConfig(args)
	}
}

// addHydraConfig adds the file of a call such as hydra.main(config_path="conf", config_name="train").
func (f *codeFlow) addHydraConfig(args []argument) {
	byKeyword := make(map[string][]value)
	for _, a := range args {
		byKeyword[a.keyword] = a.values
	}
	for _, v := range f.join(byKeyword["config_path"], byKeyword["config_name"]) {
		v.text = strings.TrimSuffix(v.text, path.Ext(v.text)) + ".yaml"
		f.use(read, []value{v})
	}
}

// access adds a call that opens, reads, tests, writes or removes a file.
func (f *codeFlow) access(c callSite, e effect, args []argument) {
	hasOutputMode := false
	var paths [][]value // the arguments that may be the file
	for i, a := range args {
		mayBeMode := e == opens && (i > 0 || len(c.receiver) > 0 || a.keyword == "mode")
		isMode := mayBeMode && slices.ContainsFunc(a.values, func(v value) bool { return outputMode.MatchString(v.text) })
		switch {
		case isMode:
			hasOutputMode = true
		case !isKnown(a.values): // it is computed
		case a.keyword == "" || hasAny(wordsOf(a.keyword), pathWords):
			paths = append(paths, a.values)
		default:
			f.use(passed, named(a.keyword, a.values))
		}
	}

	var file []value
	switch {
	case e == listsMatches && len(c.receiver) > 0 && c.name == "rglob":
		file = f.join(concat(c.receiver, "/", []value{{text: "**"}}), slices.Concat(paths...))
	case e == listsMatches && len(c.receiver) > 0:
		file = f.join(c.receiver, slices.Concat(paths...))
	case len(c.receiver) > 0 && len(paths) == 0, len(c.receiver) > 0 && isMethodOfPath(c.name):
		file = c.receiver
		paths = nil
	case len(paths) == 0:
		return
	case e == writes:
		file = paths[len(paths)-1]
		paths = paths[:len(paths)-1]
	default:
		file = paths[0]
		paths = paths[1:]
	}
	if e != listsMatches {
		f.use(passed, slices.Concat(paths...))
	}

	switch {
	case e == writes, hasOutputMode:
		f.use(written, file)
	case e == removes:
		f.use(removed, file)
	case e == tests:
		f.use(tested, file)
	default:
		f.use(read, file)
	}
}

// isMethodOfPath reports whether a method acts on its receiver, and has no path among its arguments.
func isMethodOfPath(name string) bool {
	return slices.Contains([]string{"open", "read_text", "write_text", "write_bytes"}, name)
}
