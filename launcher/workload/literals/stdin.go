package literals

import (
	"debug/elf"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// StdinUse classifies how a program reads its standard input, according to its source code. The values are ordered from
// no read to a certain, complete read.
type StdinUse int

const (
	IgnoresStdin   StdinUse = iota // nothing shows that it reads its standard input
	MayReadStdin                   // it does so under some condition
	ReadsSomeStdin                 // it does so, but may stop before the end
	ReadsAllStdin                  // it reads to the end
)

// A filter is a standard program that reads its standard input unless it has a file argument.
type filter struct {
	scripts    int    // the number of arguments that precede the files
	withValue  string // the letters of the options that take the next argument
	withScript string // the letters of those whose value is the script
	stopping   string // the letters of those with which it reads no input
	informing  string // the letters of those with which it only prints its version or help

	runsCommand bool // the options after its first operand belong to that command
}

// anyArguments is the value of scripts for a filter that takes no files.
const anyArguments = 1 << 20

var filters = sync.OnceValue(func() map[string]filter {
	return tableOf(map[string]filter{
		"cat wc tac rev nl cksum md5sum sha1sum sha256sum sha512sum b2sum": {},
		"gzip gunzip zcat bzip2 bunzip2 bzcat xz unxz xzcat zstd pigz":     {informing: "hHLV"},
		"bc":                       {informing: "hv"},
		"sort":                     {withValue: "kotST"},
		"uniq":                     {withValue: "fsw"},
		"head tail":                {withValue: "nc"},
		"cut":                      {withValue: "bcdf"},
		"paste":                    {withValue: "d"},
		"shuf":                     {withValue: "no", stopping: "ei"},
		"base64 fold fmt":          {withValue: "w"},
		"od":                       {withValue: "AjNt"},
		"column":                   {withValue: "cos"},
		"grep egrep fgrep":         {scripts: 1, withValue: "ABCefm", withScript: "ef", stopping: "rR", informing: "V"},
		"sed":                      {scripts: 1, withValue: "ef", withScript: "ef"},
		"awk gawk mawk":            {scripts: 1, withValue: "Ffv", withScript: "f", informing: "hVW"},
		"jq":                       {scripts: 1, withValue: "f", withScript: "f", stopping: "n", informing: "hV"},
		"tr tee mapfile readarray": {scripts: anyArguments},
		"xargs":                    {scripts: anyArguments, withValue: "EILPdns", stopping: "a", runsCommand: true},
	})
})

// shortForms has the letters of the long options that decide whether some filter reads standard input.
var shortForms = sync.OnceValue(func() map[string]string {
	return tableOf(map[string]string{
		"--arg-file":                   "a",
		"--echo --expression --regexp": "e",
		"--file":                       "f",
		"--input-range":                "i",
		"--null-input":                 "n",
		"--recursive":                  "r",
	})
})

// options returns the letters of the options in an argument, and whether the next argument is the value of the last one.
func (f filter) options(arg string) (letters string, takesNext bool) {
	if strings.HasPrefix(arg, "--") {
		name, _, hasValue := strings.Cut(arg, "=")
		letters = shortForms()[name]
		return letters, !hasValue && strings.ContainsAny(letters, f.withValue)
	}

	letters = arg[1:]
	i := strings.IndexAny(letters, f.withValue)
	if i < 0 {
		return letters, false
	}
	return letters[:i+1], i == len(letters)-1
}

// runFilter follows a call of a filter.
func (t *trace) runFilter(name string, f filter, args []value) {
	var operands []value
	program := value{} // of awk or sed
	scripts := f.scripts
	hasInput := true
	mayStopEarly := name == "head"

	for i := 0; i < len(args); i++ {
		arg := args[i].single()
		isOfCommand := f.runsCommand && len(operands) > 0
		isOption := len(arg) > 1 && arg[0] == '-'
		if !isOption || isOfCommand {
			operands = append(operands, args[i])
			continue
		}

		letters, takesNext := f.options(arg)
		if arg == "--version" || arg == "--help" || strings.ContainsAny(letters, f.informing) {
			return
		}
		hasFileList := strings.HasPrefix(arg, "--files0-from=") && arg != "--files0-from=-"
		hasInput = hasInput && !hasFileList && !strings.ContainsAny(letters, f.stopping)
		mayStopEarly = mayStopEarly || (strings.HasSuffix(name, "grep") && strings.ContainsAny(letters, "lmq"))
		if strings.ContainsAny(letters, f.withScript) {
			scripts = 0
		}
		if !takesNext || i+1 == len(args) {
			continue
		}

		i++
		switch {
		case !strings.ContainsAny(letters, f.withScript): // the value is no script
		case strings.HasSuffix(letters, "e"):
			program = args[i]
		default:
			for _, file := range t.scriptOf(args[i]) {
				program = value{texts: []string{t.load(file)}}
			}
		}
	}

	if scripts == 1 && len(operands) > 0 {
		program = operands[0]
	}
	isAwk := strings.HasSuffix(name, "awk")
	isMistake := len(operands) < scripts && scripts != anyArguments
	if isMistake || (isAwk && hasOnlyBegin(program.single())) {
		return
	}

	files := operands[min(scripts, len(operands)):]
	if name == "tee" {
		t.write(listValue(operands))
	}
	if hasInput {
		t.read(listValue(files))
	}

	hasStdinFile := slices.ContainsFunc(files, func(file value) bool { return namesStdin(file.single()) })
	mayQuit := (isAwk || name == "sed") && quits.MatchString(program.single())
	switch {
	case !hasInput, len(files) > 0 && !hasStdinFile: // it reads something else
	case mayStopEarly, mayQuit:
		t.useStdin(ReadsSomeStdin)
	default:
		t.useStdin(ReadsAllStdin)
	}
}

var (
	// awkText matches a string or a comment in a program of awk.
	awkText = lazyregexp.New(`"([^"\\]|\\.)*"|#.*`)
	// quits matches a program of awk or sed that may stop before the end of its input, or is not known.
	quits = lazyregexp.New(`\bexit\b|[\d/;{ ][qQ]\b|\x00`)
	// onlyBegin matches a program with empty actions that has only functions and BEGIN.
	onlyBegin = lazyregexp.New(`^([\s;]*(BEGIN|function [^{]*)\s*\{\})+[\s;]*$`)
)

// hasOnlyBegin reports whether a text is a program of awk that reads no input, because it has no other rule than BEGIN.
func hasOnlyBegin(program string) bool {
	var outside strings.Builder // the text around the actions
	depth := 0
	for _, r := range awkText.ReplaceAllString(program, "") {
		switch {
		case r == '{':
			depth++
		case r == '}':
			depth--
			if depth == 0 {
				outside.WriteString("{}")
			}
		case depth == 0:
			outside.WriteRune(r)
		}
	}
	return onlyBegin.MatchString(outside.String())
}

// readsOtherInput matches the options of the shell's read that name another descriptor, or a timeout.
var readsOtherInput = lazyregexp.New(`^-[ers]*[ut]`)

func namesStdin(word string) bool { return word == "-" || word == stdinPath }

// stdinNames lists the names of the standard input in the common languages.
var stdinNames = []string{"sys.stdin", "process.stdin", "STDIN", "$stdin", "System.in", "os.Stdin", "(<>)", "ARGF"}

// mentionsStdin reports whether some code without strings and comments names the standard input.
func mentionsStdin(code string) bool {
	code = strings.ReplaceAll(code, "stdin.isatty", "")
	return slices.ContainsFunc(stdinNames, func(name string) bool { return strings.Contains(code, name) })
}

// importsStdin reports whether a compiled program uses standard input through the library of C or C++.
func importsStdin(file string) bool {
	f, err := elf.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()

	symbols, _ := f.DynamicSymbols() // a static program has none
	names := []string{"stdin", "getchar", "scanf", "__isoc99_scanf", "__isoc23_scanf", "_ZSt3cin", "_gfortran_st_read"}
	return slices.ContainsFunc(symbols, func(s elf.Symbol) bool { return slices.Contains(names, s.Name) })
}
