package literals

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// StdinUse says what a program's text shows about its use of standard input. A larger value is stronger evidence.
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

	runsCommand bool // the options after its first operand belong to that command
}

// anyArguments is the value of scripts for a filter that takes no files.
const anyArguments = 1 << 20

var filters = sync.OnceValue(func() map[string]filter {
	return tableOf(map[string]filter{
		"cat wc tac rev nl bc cksum md5sum sha1sum sha256sum sha512sum b2sum": {},
		"gzip gunzip zcat bzip2 bunzip2 bzcat xz unxz xzcat zstd pigz":        {},
		"sort":                     {withValue: "kotST"},
		"uniq":                     {withValue: "fsw"},
		"head tail":                {withValue: "nc"},
		"cut":                      {withValue: "bcdf"},
		"paste":                    {withValue: "d"},
		"shuf":                     {withValue: "no", stopping: "ei"},
		"base64 fold fmt":          {withValue: "w"},
		"od":                       {withValue: "AjNt"},
		"column":                   {withValue: "cos"},
		"grep egrep fgrep":         {scripts: 1, withValue: "ABCefm", withScript: "ef", stopping: "rR"},
		"sed":                      {scripts: 1, withValue: "ef", withScript: "ef"},
		"awk gawk mawk":            {scripts: 1, withValue: "Ffv", withScript: "f"},
		"jq":                       {scripts: 1, stopping: "n"},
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

// use returns the use of standard input by a call with the given arguments.
func (f filter) use(args []string) StdinUse {
	var operands []string
	scripts := f.scripts
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--version" || arg == "--help" {
			return IgnoresStdin
		}

		isOfCommand := f.runsCommand && len(operands) > 0
		isOption := len(arg) > 1 && arg[0] == '-'
		if !isOption || isOfCommand {
			operands = append(operands, arg)
			continue
		}

		letters, takesNext := f.options(arg)
		if strings.ContainsAny(letters, f.stopping) {
			return IgnoresStdin
		}
		if strings.ContainsAny(letters, f.withScript) {
			scripts = 0
		}
		if takesNext {
			i++
		}
	}

	files := operands[min(scripts, len(operands)):]
	switch {
	case len(operands) < scripts && scripts != anyArguments: // the call is a mistake
		return IgnoresStdin
	case len(operands) > 0 && hasOnlyBegin(operands[0]):
		return IgnoresStdin
	case len(files) == 0, slices.ContainsFunc(files, namesStdin):
		return ReadsAllStdin
	case slices.Equal(files, []string{anyWords}):
		return MayReadStdin
	}
	return IgnoresStdin
}

// awkString matches a string in a program of awk.
var awkString = lazyregexp.New(`"([^"\\]|\\.)*"`)

// hasOnlyBegin reports whether a text is a program of awk that reads no input, because its only rule is BEGIN.
func hasOnlyBegin(program string) bool {
	rest, hasBegin := strings.CutPrefix(strings.TrimSpace(program), "BEGIN")
	if !hasBegin {
		return false
	}
	rest = awkString.ReplaceAllString(rest, "")

	depth := 0
	for i, r := range rest {
		switch r {
		case '{':
			depth++
		case '}':
			depth--
			if depth == 0 {
				return i == len(rest)-1
			}
		}
	}
	return false
}

// readsOtherInput matches the options of the shell's read that name another descriptor, or a timeout.
var readsOtherInput = lazyregexp.New(`^-[ers]*[ut]`)

// anyWords stands for "$@", which may be no argument at all.
const anyWords = "$@"

func namesStdin(word string) bool { return word == "-" || strings.HasSuffix(word, "/dev/stdin") }

// maxStdinDepth limits the scripts and command lines that are nested in each other.
const maxStdinDepth = 8

// A stdinSearch finds the use of standard input by the program of a [search].
type stdinSearch struct {
	*search
	depth int
	calls int // the number that have been examined
}

// findStdinUse returns [Paths].Stdin.
func (s *search) findStdinUse() StdinUse {
	if len(s.Calls) == 0 {
		return IgnoresStdin
	}
	return (&stdinSearch{search: s}).ofCall(s.Calls[0].Words)
}

// ofCall returns the use by a simple command.
func (s *stdinSearch) ofCall(words []string) StdinUse {
	s.calls++
	if len(words) == 0 || s.depth >= maxStdinDepth || s.calls > maxNames {
		return IgnoresStdin
	}
	s.depth++
	defer func() { s.depth-- }()

	call := command.Call{Words: words, Dirs: s.found.WorkDirs}
	for i, word := range words {
		if !call.Starts(i) {
			break
		}
		if use, isKnown := s.ofProgram(&call, word, words[i+1:]); isKnown {
			return use
		}
	}

	for i, word := range words[1:] {
		isOutput := named(words[i], []value{{}})[0].isOutput
		if namesStdin(word) && !isOutput {
			return MayReadStdin
		}
	}
	return IgnoresStdin
}

// ofProgram returns the use by a word of a call, if that is a program of which something is known.
func (s *stdinSearch) ofProgram(call *command.Call, program string, args []string) (use StdinUse, isKnown bool) {
	name := filepath.Base(program)
	file := call.File(program)
	f, isFilter := filters()[name]
	switch {
	case file != "" && (strings.Contains(program, "/") || !isFilter) && !command.IsCommon(name):
		use = s.ofFile(file, args)
		return use, use != IgnoresStdin
	case name == "read":
		return ReadsSomeStdin, !slices.ContainsFunc(args, readsOtherInput.MatchString)
	case name == "head":
		return min(f.use(args), ReadsSomeStdin), true
	case isFilter:
		return f.use(args), true
	case command.IsInterpreter(name):
		return s.ofInterpreter(call, name, args), true
	}
	return IgnoresStdin, false
}

// ofInterpreter returns the use by an interpreter with the given arguments.
func (s *stdinSearch) ofInterpreter(call *command.Call, name string, args []string) StdinUse {
	for i, arg := range args {
		rest := args[i+1:]
		isOption := strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--") && len(rest) > 0
		loopsOverLines := (name == "perl" || name == "ruby") && isOption && strings.ContainsAny(arg, "np") && strings.HasSuffix(arg, "e")
		switch {
		case arg == "-":
			return ReadsAllStdin
		case isShell(name) && isOption && strings.HasSuffix(arg, "c"):
			return s.ofShell(rest[0])
		case isShell(name) && isOption: // such as -e
		case loopsOverLines:
			return filter{scripts: 1}.use(rest)
		case isOption && (arg == "-c" || arg == "-e"):
			return stdinUseOfCode(rest[0], hashComments, len(rest) > 1)
		case isOption && arg == "-m":
			return s.ofImports()
		case call.File(arg) != "":
			return s.ofFile(call.File(arg), rest)
		}
	}

	if len(args) == 0 { // the program itself is on standard input
		return ReadsAllStdin
	}
	return IgnoresStdin
}

// ofFile returns the use by a local program that gets the given arguments.
func (s *stdinSearch) ofFile(file string, args []string) StdinUse {
	if !s.MayRead(file) {
		return IgnoresStdin
	}
	text := command.ScriptText(file)
	first, _, _ := strings.Cut(text, "\n")
	switch {
	case text == "" && importsStdin(file):
		return MayReadStdin
	case isForShell(file, first):
		return s.ofShell(text)
	}
	return max(stdinUseOfCode(text, commentsOf(file, first), len(args) > 0), s.ofImports())
}

// ofImports returns the use by the modules of the project, whose functions may never be called.
func (s *stdinSearch) ofImports() StdinUse {
	if s.mentionsStdin {
		return MayReadStdin
	}
	return IgnoresStdin
}

func (s *stdinSearch) ofShell(text string) StdinUse {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		return IgnoresStdin // the shell reports the error
	}
	return s.ofStatements(file.Stmts)
}

func (s *stdinSearch) ofStatements(list []*syntax.Stmt) (use StdinUse) {
	for _, statement := range list {
		call, isCall := statement.Cmd.(*syntax.CallExpr)
		isExec := isCall && len(call.Args) == 1 && call.Args[0].Lit() == "exec"
		if isExec && slices.ContainsFunc(statement.Redirs, replacesStdin) {
			break
		}
		use = max(use, s.ofStatement(statement))
	}
	return use
}

func replacesStdin(r *syntax.Redirect) bool {
	isInput := slices.Contains([]syntax.RedirOperator{syntax.RdrIn, syntax.DplIn, syntax.Hdoc, syntax.DashHdoc, syntax.WordHdoc}, r.Op)
	isOwn := r.Op == syntax.RdrIn && strings.Contains(wordText(r.Word), "/dev/stdin")
	return isInput && !isOwn && (r.N == nil || r.N.Value == "0")
}

func (s *stdinSearch) ofStatement(statement *syntax.Stmt) (use StdinUse) {
	if statement.Background || slices.ContainsFunc(statement.Redirs, replacesStdin) {
		return IgnoresStdin
	}
	isRedirectedByDefault := slices.ContainsFunc(statement.Redirs, func(r *syntax.Redirect) bool {
		return r.Op == syntax.RdrIn && strings.HasPrefix(wordText(r.Word), "$") && r.N == nil // as in <"${1:-/dev/stdin}"
	})

	switch c := statement.Cmd.(type) {
	case nil: // the statement only has redirections
	case *syntax.CallExpr:
		var words []string
		for _, word := range c.Args {
			words = append(words, wordText(word))
		}
		use = max(s.ofCall(words), s.ofNested(c))
	case *syntax.BinaryCmd:
		use = s.ofStatement(c.X)
		switch c.Op {
		case syntax.AndStmt:
			use = max(use, min(s.ofStatement(c.Y), limitAfter(c.X)))
		case syntax.OrStmt:
			use = max(use, min(s.ofStatement(c.Y), MayReadStdin))
		}
	case *syntax.WhileClause:
		use = min(s.ofStatements(c.Do), MayReadStdin)
		if s.ofStatements(c.Cond) >= ReadsSomeStdin {
			use = ReadsAllStdin
		}
	case *syntax.Block:
		use = s.ofStatements(c.Stmts)
	case *syntax.Subshell:
		use = s.ofStatements(c.Stmts)
	case *syntax.DeclClause, *syntax.TimeClause:
		use = s.ofNested(c)
	default:
		use = min(s.ofNested(c), MayReadStdin)
	}

	if isRedirectedByDefault {
		return min(use, MayReadStdin)
	}
	return use
}

// limitAfter returns the strongest use of a statement that runs only if another one succeeds.
func limitAfter(first *syntax.Stmt) StdinUse {
	switch c := first.Cmd.(type) {
	case *syntax.TestClause:
		return MayReadStdin
	case *syntax.CallExpr:
		if len(c.Args) > 0 && utilities()[c.Args[0].Lit()] == fileTester {
			return MayReadStdin
		}
	}
	return ReadsAllStdin
}

// ofNested returns the use by the statements inside a node.
func (s *stdinSearch) ofNested(node syntax.Node) (use StdinUse) {
	syntax.Walk(node, func(inner syntax.Node) bool {
		statement, isStatement := inner.(*syntax.Stmt)
		substitution, isSubstitution := inner.(*syntax.ProcSubst)
		if isStatement {
			use = max(use, s.ofStatement(statement))
		}
		getsOutput := isSubstitution && substitution.Op == syntax.CmdOut
		return !isStatement && !getsOutput
	})
	return use
}

// wordText returns a shell word as [patternOf] does. It preserves "$@", and a default value that is standard input.
func wordText(word *syntax.Word) string {
	for node := range syntax.Preorder(word) {
		p, isParameter := node.(*syntax.ParamExp)
		switch {
		case !isParameter || p.Param == nil: // the text is the pattern
		case p.Exp != nil && p.Exp.Word != nil && namesStdin(p.Exp.Word.Lit()):
			return "${1:-/dev/stdin}"
		case p.Param.Value == "@", p.Param.Value == "*":
			return anyWords
		}
	}
	return patternOf(word.Parts)
}
