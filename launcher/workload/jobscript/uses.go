package jobscript

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Used lists the files and variables that the commands of a script name, as far as they can be determined
// without running it.
type Used struct {
	// Reads are the words that may name files, relative to the submit directory. A * stands for a part
	// that is known only when the script runs. Absolute paths refer to the worker's host, and are not
	// listed.
	Reads []string
	// Writes are the words, in the same form, that name files and directories which the script creates.
	Writes []string
	// Variables are the names of the variables that the script reads before it sets them.
	Variables []string
}

// Uses analyzes the commands of a script that starts in the relative directory dir. The shell argument is
// true for an sh or bash script. For other languages the result is a guess. Getenv returns the value of a
// variable that the script will get, or "".
func Uses(text, dir string, shell bool, getenv func(string) string) Used {
	u := &usage{dir: path.Clean(dir), values: make(map[string]string), getenv: getenv}
	u.add(u.dir)

	var file *syntax.File
	var err error
	if shell {
		file, err = syntax.NewParser().Parse(strings.NewReader(strings.ToValidUTF8(text, "?")), "") // a shell accepts any bytes
	}
	if shell && err == nil {
		syntax.Walk(file, u.visit)
	} else {
		u.guess(text)
	}

	slices.Sort(u.Reads)
	slices.Sort(u.Variables)
	return Used{slices.Compact(u.Reads), u.Writes, slices.Compact(u.Variables)}
}

// usage is the state of the analysis as it follows a script from top to bottom.
type usage struct {
	Used
	dir    string            // the script's current directory
	values map[string]string // values of the variables that the script has set
	getenv func(string) string
}

// submitDir is a marker that stands for the submit directory in expanded words and variable values.
const submitDir = "\x00"

// maxValue is the length in bytes above which an expanded shell word is treated as unknown.
const maxValue = 4096

// readNoFiles are the commands whose arguments are not input files.
var readNoFiles = []string{"echo", "printf", "rm", "rmdir", "module", "ml", "set", "unset", "exit", "trap"}

func (u *usage) visit(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.ParamExp:
		if n.Param != nil {
			u.recordVariable(n.Param.Value)
		}
	case *syntax.ArithmExp:
		syntax.Walk(n, func(node syntax.Node) bool { // in arithmetic, a variable needs no $
			if lit, ok := node.(*syntax.Lit); ok {
				u.recordVariable(lit.Value)
			}
			return true
		})
	case *syntax.Assign:
		if n.Name == nil {
			break
		}
		switch {
		case n.Naked: // export NAME
			u.recordVariable(n.Name.Value)
		case n.Value != nil:
			syntax.Walk(n.Value, u.visit)
			u.values[n.Name.Value] = u.expand(n.Value.Parts)
			return false
		default:
			u.values[n.Name.Value] = "*"
		}
	case *syntax.DeclClause: // programs may read the files that exported variables name
		for _, a := range n.Args {
			if a.Value != nil && n.Variant.Value == "export" {
				u.recordReads(a.Value)
			}
		}
	case *syntax.ArrayElem:
		if n.Value != nil {
			u.recordReads(n.Value)
		}
	case *syntax.WordIter:
		u.values[n.Name.Value] = "*"
		u.recordReads(n.Items...)
	case *syntax.Redirect:
		switch n.Op {
		case syntax.RdrIn:
			u.recordReads(n.Word)
		case syntax.RdrOut, syntax.AppOut, syntax.RdrAll, syntax.AppAll:
			u.recordWrites(n.Word)
		}
	case *syntax.CallExpr:
		u.call(n.Args)
	}
	return true
}

// call analyzes a simple command.
func (u *usage) call(args []*syntax.Word) {
	if len(args) == 0 {
		return
	}

	switch name := u.expand(args[0].Parts); {
	case name == "cd" && len(args) == 2:
		if dir, ok := u.resolve(u.expand(args[1].Parts)); ok {
			u.dir = dir
			u.add(dir)
		}
	case name == "read":
		for _, a := range args[1:] {
			u.values[a.Lit()] = "*"
		}
	case name == "mkdir", name == "touch", name == "tee":
		u.recordWrites(args[1:]...)
	case slices.Contains(readNoFiles, name): // its arguments are not files
	case strings.ContainsAny(name, "/ "): // a path, or a variable that holds a command with its arguments
		u.recordReads(args...)
	default:
		u.recordReads(args[1:]...)
	}
}

func (u *usage) recordVariable(name string) {
	if _, set := u.values[name]; !set && syntax.ValidName(name) {
		u.Variables = append(u.Variables, name)
	}
}

// recordReads records words that may name input files, either as a whole or after an "=".
func (u *usage) recordReads(words ...*syntax.Word) {
	for _, w := range words {
		text := u.expand(w.Parts)
		for _, field := range append(strings.Fields(text), text) {
			if _, value, ok := strings.Cut(field, "="); ok {
				field = value
			}
			if file, ok := u.resolve(field); ok {
				u.add(file)
			}
		}
	}
}

// recordWrites records words that name files which the script writes.
func (u *usage) recordWrites(words ...*syntax.Word) {
	for _, w := range words {
		if file, ok := u.resolve(u.expand(w.Parts)); ok {
			u.Writes = append(u.Writes, file)
		}
	}
}

func (u *usage) add(file string) {
	if file != "." {
		u.Reads = append(u.Reads, file)
	}
}

// resolve returns the path that a word refers to. It reports false if the word is not a relative path,
// starts with an unknown directory, or is unknown as a whole.
func (u *usage) resolve(word string) (string, bool) {
	dir := u.dir
	if rest, ok := strings.CutPrefix(word, submitDir); ok {
		dir = "."
		word = "./" + rest
	}

	first, rest, _ := strings.Cut(path.Clean(word), "/")
	for first == ".." && rest != "" {
		first, rest, _ = strings.Cut(rest, "/")
	}

	isUnknown := word == "" || strings.Trim(first, "*") == ""
	if isUnknown || strings.ContainsAny(word[:1], "-~") || strings.Contains(word, submitDir) {
		return "", false
	}
	return path.Join(dir, word), true
}

// expand expands a word as the shell would, with a * for each part that is unknown.
func (u *usage) expand(parts []syntax.WordPart) string {
	var b strings.Builder
	for _, part := range parts {
		switch p := part.(type) {
		case *syntax.Lit:
			b.WriteString(p.Value)
		case *syntax.SglQuoted:
			b.WriteString(p.Value)
		case *syntax.DblQuoted:
			b.WriteString(u.expand(p.Parts))
		case *syntax.ParamExp:
			b.WriteString(u.value(p))
		case *syntax.CmdSubst:
			b.WriteString(u.output(p))
		default:
			b.WriteString("*")
		}
	}

	if b.Len() > maxValue {
		return "*"
	}
	return b.String()
}

// output returns the output of a command substitution. It knows only $(pwd), and returns "*" for all
// others.
func (u *usage) output(p *syntax.CmdSubst) string {
	if len(p.Stmts) == 1 {
		if call, ok := p.Stmts[0].Cmd.(*syntax.CallExpr); ok && len(call.Args) > 0 && call.Args[0].Lit() == "pwd" {
			return submitDir + "/" + u.dir
		}
	}
	return "*"
}

// value returns the value of $NAME or ${NAME:-DEFAULT}, or "*" if it is unknown.
func (u *usage) value(p *syntax.ParamExp) string {
	withDefault := p.Exp != nil && p.Exp.Word != nil && strings.ContainsAny(p.Exp.Op.String(), "-=")
	isModified := p.Length || p.Index != nil || p.Slice != nil || p.Repl != nil
	otherOperator := p.Exp != nil && !withDefault
	if p.Param == nil || isModified || otherOperator {
		return "*"
	}

	name := p.Param.Value
	if value, set := u.values[name]; set {
		return value
	}

	switch {
	case slices.Contains([]string{"SLURM_SUBMIT_DIR", "PBS_O_WORKDIR", "SGE_O_WORKDIR", "LS_SUBCWD"}, name):
		return submitDir
	case strings.HasSuffix(name, "JOB_ID"), strings.HasSuffix(name, "JOBID"):
		return name // use the name as a dummy value: a * would match the files of earlier jobs
	case name == "PWD":
		return submitDir + "/" + u.dir
	case u.getenv(name) != "":
		return u.getenv(name)
	case withDefault:
		return u.expand(p.Exp.Word.Parts)
	}
	return "*"
}

// Patterns that find paths and environment variables in scripts that are not shell scripts.
var (
	likePath     = lazyregexp.New(`["']([\w./*-]+)["']|(?:^|[\s=<])([\w.*-]*[./][\w./*-]+)`)
	likeVariable = lazyregexp.New(`(?:environ(?:\.get)?|getenv|ENV)\s*[\[({,]\s*["']?(\w+)|\$\{?([A-Z]\w*)`)
)

// guess records the strings that look like paths or environment variables in a script of any language.
func (u *usage) guess(text string) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		for _, m := range likePath.FindAllStringSubmatch(line, -1) {
			if file, ok := u.resolve(m[1] + m[2]); ok {
				u.add(file)
			}
		}
		for _, m := range likeVariable.FindAllStringSubmatch(strings.ReplaceAll(line, "$ENV{", "ENV{"), -1) {
			u.recordVariable(m[1] + m[2])
		}
	}
}
