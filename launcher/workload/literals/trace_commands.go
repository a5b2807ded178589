package literals

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

var (
	// buildTools create the programs that later commands start. A copy from this machine could keep a host with another
	// processor from building its own.
	buildTools = strings.Fields("make gmake cmake ninja meson cargo go mvn gradle gradlew cc c++ gcc g++ clang gfortran nvcc mpicc")
	// withoutInputs have no option that names an input.
	withoutInputs = strings.Fields("echo printf mkdir touch du df git module ml curl wget ssh zorilla")
)

// runCommand follows a simple command that is no function and no builtin of the shell.
func (t *trace) runCommand(words []value) {
	if len(words) == 0 || !t.enter(len(words)) {
		return
	}
	defer t.leave()

	name := path.Base(words[0].single())
	args := words[1:]
	f, isFilter := filters()[name]
	isOfProject := strings.Contains(words[0].single(), "/") && disk.IsInside(t.Root, t.localPath(words[0].single()))
	wrapper := command.Call{Words: []string{name}}
	switch {
	case isOfProject:
		t.runFile(words[0], args, "")
	case command.IsInterpreter(name), isShell(name), name == "torchrun":
		t.runInterpreter(name, args)
	case isFilter:
		t.runFilter(name, f, args)
	case wrapper.Starts(1):
		t.runWrapped(args)
	case slices.Contains(buildTools, name):
		t.runBuild(name)
	case slices.Contains(withoutInputs, name): // its arguments are texts, or files that it does not read
	case t.runUtility(name, args): // it has recorded the files
	case t.source == "" && t.scriptOf(t.withTaskValues(words)[0]) != nil: // the command may name a script without ./
		t.runFile(words[0], args, "")
	default:
		t.passArguments(args)
	}
}

// runWrapped follows the command among the arguments of a program such as env, timeout or uv.
func (t *trace) runWrapped(args []value) {
	t.inSubprocess(func() {
		followsOption := false
		for i, arg := range args {
			word := arg.single()
			name, text, isAssignment := strings.Cut(word, "=")
			_, isFilter := filters()[word]
			isKnown := isFilter || command.IsCommon(path.Base(word)) || strings.HasPrefix(word, "./")
			isDuration := strings.Trim(word, "0123456789.smhd") == "" && strings.ContainsAny(word, "0123456789")
			switch {
			case slices.Contains([]string{"-C", "--chdir", "--directory", "--wdir", "-wdir"}, name):
				t.dir = ""
			case strings.HasPrefix(word, "-"), word == "run", isDuration: // these belong to the wrapper
			case isAssignment:
				t.env[name] = textValue(text)
			case filepath.Ext(word) == ".py":
				t.runFile(arg, args[i+1:], "python")
				return
			case isKnown, !followsOption:
				t.runCommand(args[i:])
				return
			}
			followsOption = strings.HasPrefix(word, "-") && word != "--" && !isAssignment
		}
	})
}

// runBuild follows the commands in the makefiles, which the analysis of the command has found.
func (t *trace) runBuild(name string) {
	isFirst := !t.hasBuilt
	t.hasBuilt = true
	if !isFirst || !strings.HasSuffix(name, "make") {
		return
	}

	for _, call := range t.Calls {
		if !isMakefile(call.Script) || !t.mayChooseInputs(call.Script) {
			continue
		}
		var words []value
		for _, word := range call.Words {
			words = append(words, textValue(cmp.Or(word, unknown)))
		}
		t.inSubprocess(func() {
			t.source = call.Script
			t.dir = realDir(call.Dirs[0])
			t.isConditional = true
			t.runCommand(words)
		})
	}
}

// runInterpreter follows the script, module or code among the arguments of an interpreter.
func (t *trace) runInterpreter(name string, args []value) {
	for i, arg := range args {
		word := arg.single()
		rest := args[i+1:]
		isOption := strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && len(rest) > 0
		loopsOverLines := (name == "perl" || name == "ruby") && slices.Contains([]string{"-ne", "-pe", "-lne", "-lpe", "-ane", "-lane"}, word)
		switch {
		case word == "-":
			t.useStdin(ReadsAllStdin)
		case isShell(name) && isOption && strings.HasSuffix(word, "c"):
			t.runShellText(rest[0].single(), t.source, value{}, rest[min(2, len(rest)):])
		case loopsOverLines:
			t.runFilter(name, filter{scripts: 1}, rest)
		case !isShell(name) && isOption && slices.Contains([]string{"-c", "-e"}, word):
			t.runInlineCode(rest[0].single(), languageOf(name), t.withTaskValues(rest[1:]))
		case isOption && word == "-m":
			t.runModule(rest[0].single(), t.withTaskValues(rest[1:]))
		case !strings.HasPrefix(word, "-") && t.scriptOf(t.withTaskValues(args[i : i+1])[0]) != nil:
			t.runFile(arg, rest, name)
		default:
			continue
		}
		return
	}

	if len(args) == 0 { // the program itself is on standard input
		t.useStdin(ReadsAllStdin)
	}
}

// withTaskValues replaces the placeholders in the words of the command itself by the values of the sweep's tasks.
func (t *trace) withTaskValues(words []value) []value {
	if t.source != "" || t.TaskValues == nil {
		return words
	}
	words = slices.Clone(words)
	for i, word := range words {
		if !strings.Contains(word.single(), "{") {
			continue
		}
		words[i] = textValue(t.TaskValues(word.single())...)
		for _, in := range t.inputsOf(words[i]) {
			t.ofTasks[in.Pattern] = true
		}
	}
	return words
}

// scriptOf returns the local files that a word names.
func (t *trace) scriptOf(word value) (files []string) {
	if !word.isExact() {
		return nil
	}
	for _, text := range word.texts[:min(len(word.texts), maxItems)] {
		file := t.localPath(text)
		if t.source == "" && filepath.IsAbs(text) { // a script outside the project, or one that a queue has copied
			file = filepath.Join(realDir(filepath.Dir(text)), filepath.Base(text))
		}
		if file != "" && t.modeOf(file).IsRegular() {
			files = append(files, file)
		}
	}
	return files
}

// load records that the program runs a local file, and returns its text. That is "" if it must not be examined.
func (t *trace) load(file string) string {
	if disk.IsInside(t.Root, file) {
		t.add(Input{Pattern: file, Source: t.source})
	}
	if !t.MayRead(file) || !t.mayChooseInputs(file) || secret.HasName(filepath.ToSlash(file)) {
		return ""
	}
	text := t.textOf(file)
	t.steps += len(text) / 256
	return text
}

// runFile follows a local program. The interpreter is "" if the file itself is started.
func (t *trace) runFile(program value, args []value, interpreter string) {
	typed := args
	args = t.withTaskValues(args)
	for _, file := range t.scriptOf(t.withTaskValues([]value{program})[0]) {
		isProduct := t.hasBuilt && interpreter == ""
		if t.steps > maxSteps || (isProduct && t.MayRead(file) && t.textOf(file) == "") {
			t.passArguments(typed)
			continue
		}

		text := t.load(file)
		first, _, _ := strings.Cut(text, "\n")
		switch {
		case text == "":
			if t.MayRead(file) && importsStdin(file) {
				t.useStdin(MayReadStdin)
			}
			t.passArguments(typed)
		case isShell(interpreter), interpreter == "" && isForShell(file, first):
			t.runShellText(text, file, localValue(file), args)
		default:
			t.runScript(file, languageOf(interpreter, filepath.Ext(file), first), args)
		}
	}
}

// runShellText follows a new shell. The name is its $0.
func (t *trace) runShellText(text, source string, name value, args []value) {
	t.inSubprocess(func() {
		t.source = source
		t.scope = newScope(nil)
		t.scope.names["0"] = name
		t.scope.names["@"] = listValue(args)
		t.functions = make(map[string]*syntax.Stmt)
		t.interpreter = nil
		t.hasLeft = false
		t.runShellCode(text)
	})
}

// passArguments examines the arguments of an unknown program. Only the name of an option shows what it does with a path.
func (t *trace) passArguments(args []value) {
	t.passed = args
	excludesFiles := slices.ContainsFunc(args, isExclusion)
	key := ""
	for _, arg := range args {
		word := arg.single()
		if name, text, ok := strings.Cut(word, "="); ok {
			key = name
			arg = textValue(text)
		} else if strings.HasPrefix(word, "-") && word != "-" {
			key = word
			continue
		}

		switch {
		case hasAny(wordsOf(key), outputWords):
			t.write(arg)
		case namesStdin(word):
			t.useStdin(MayReadStdin)
		case t.source == "" && isSettingsName(arg.single()):
			t.read(arg)
		default:
			t.configure("", key, arg)
			if !excludesFiles {
				t.guessArgument(arg)
			}
		}
		key = ""
	}
}
