package literals

import (
	"path/filepath"
	"slices"
	"strings"
)

// runUtility follows a standard program that handles files. It reports whether the name is that of one.
func (t *trace) runUtility(name string, args []value) bool {
	isOption := func(arg value) bool { return strings.HasPrefix(arg.single(), "-") }
	operands := slices.DeleteFunc(slices.Clone(args), isOption)
	hasLongOption := slices.ContainsFunc(args, func(arg value) bool { return strings.HasPrefix(arg.single(), "--") })
	if len(operands) == 0 {
		return false
	}
	first := operands[0]
	last := operands[len(operands)-1]

	switch name {
	case "cmp", "diff", "comm", "join":
		t.read(listValue(operands[max(0, len(operands)-2):]))
	case "cp", "rsync":
		if !hasLongOption { // it may exclude files
			t.readTrees(listValue(operands[:len(operands)-1]))
		}
		t.write(last)
	case "mv", "ln":
		t.giveNames(name, args, operands)
	case "stat", "chmod", "truncate": // they fail, or have another effect, if a file is missing
		t.test(listValue(operands))
		t.guessArgument(listValue(operands)) // a test does not count if the file is removed later
	case "unzip":
		t.read(first)
	case "tar":
		mode := args[0].single()
		if len(args) > 1 && strings.Contains(mode, "x") && strings.HasSuffix(mode, "f") {
			t.read(args[1])
		}
	case "rm", "rmdir", "unlink":
		t.remove(listValue(operands), slices.ContainsFunc(args, isRecursiveFlag))
	case "shred":
		t.write(listValue(operands))
	case "ls":
		t.ls(operands)
	case "find":
		t.find(args)
	case "dirname":
		t.output = parentOf(first)
	case "basename":
		t.output = combine(baseOf(first), textValue(strings.TrimPrefix(last.single(), first.single())), strings.TrimSuffix)
	case "realpath", "readlink":
		t.output = first
	case "seq":
		t.output = sequence(operands)
	default:
		return false
	}
	return true
}

// An alias is a further name that the program has given to a file or a directory. Both paths are local.
type alias struct{ name, original string }

// giveNames follows mv and ln, which need their sources and give new names to them.
func (t *trace) giveNames(command string, args, operands []value) {
	if len(operands) == 1 {
		operands = append(operands, textValue("."))
	}
	sources := operands[:len(operands)-1]
	destination := operands[len(operands)-1]

	hasOption := func(letters string) bool {
		return slices.ContainsFunc(args, func(arg value) bool {
			word := arg.single()
			isShort := strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--")
			return isShort && strings.ContainsAny(word, letters)
		})
	}
	isFromLink := command == "ln" && hasOption("s") && !hasOption("r") // the target is relative to the link's directory
	isExistingDir := destination.isExact() && t.modeOf(t.localPath(destination.single())).IsDir()
	isInDir := len(sources) > 1 || strings.HasSuffix(destination.single(), "/") || isExistingDir

	for _, source := range sources {
		name := destination
		if isInDir {
			name = joinPaths(destination, baseOf(source))
		}
		if isFromLink {
			source = joinPaths(parentOf(name), source)
		}
		t.read(source)
		if command == "mv" {
			t.noteMove(source)
			t.moveOwnFile(source)
		}

		a := alias{name: t.localPath(name.single()), original: t.localPath(source.single())}
		areExact := name.isExact() && source.isExact()
		areLocal := a.name != "" && a.original != ""
		isKnown := areExact && areLocal
		if isKnown && !t.surroundsProgram(a.original) && len(t.aliases) < maxItems {
			t.aliases = append(t.aliases, a)
		}
	}
	t.write(destination)
}

// moveOwnFile records the removal of a file that the program has written and now moves. An older file of that name is not
// sent, because the program does not read it.
func (t *trace) moveOwnFile(source value) {
	if source.isExact() && slices.Contains(t.written, t.localPath(source.single())) {
		t.remove(source, false)
	}
}

// originalPath returns the path that a file below an alias had before the program started. It returns any other unchanged.
func (t *trace) originalPath(file string) string {
	for _, a := range slices.Backward(t.aliases) {
		below, isBelow := strings.CutPrefix(file, a.name+string(filepath.Separator))
		if isBelow {
			file = filepath.Join(a.original, below)
		}
	}
	return file
}

// isRecursiveFlag reports whether an argument of rm makes it remove directories.
func isRecursiveFlag(arg value) bool {
	word := arg.single()
	if strings.HasPrefix(word, "--") {
		return word == "--recursive"
	}
	return strings.HasPrefix(word, "-") && strings.ContainsAny(word, "rR")
}

// sequence returns the output of seq.
func sequence(operands []value) value {
	if len(operands) == 1 {
		operands = []value{textValue("1"), operands[0]}
	}
	first, hasFirst := operands[0].number()
	last, hasLast := operands[1].number()
	if !hasFirst || !hasLast || len(operands) > 2 {
		return textValue(anyNumber)
	}
	return numbers(first, last)
}

// ls follows that command. A listing that no other command gets is only a log.
func (t *trace) ls(operands []value) {
	if !t.isCaptured {
		return
	}
	for _, operand := range operands {
		t.test(operand)
		t.output = operand
		if operand.isExact() {
			t.test(joinPaths(operand, textValue("*")))
			t.output = textValue(anyName)
		}
	}
}

// find follows that command. With any test other than one of the name or the type, its matches are unclear.
func (t *trace) find(args []value) {
	dir := args[0]
	name := textValue("*")
	isClear := true
	for i := 1; i < len(args); i++ {
		word := args[i].single()
		switch {
		case word == "-delete":
			return
		case word == "-exec":
			i = len(args)
		case word == "-name" && i+1 < len(args) && name.single() == "*":
			i++
			name = args[i]
		case word == "-type":
			i++
		case word != "-print" && word != "-print0":
			isClear = false
		}
	}

	if !isClear {
		t.readSome(dir)
		return
	}
	t.output = joinPaths(joinPaths(dir, textValue("**")), name)
	t.test(t.output)
}
