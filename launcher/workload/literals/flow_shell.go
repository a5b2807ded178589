package literals

import (
	"path"
	"slices"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// A shellScript is a shell script or command line.
type shellScript struct {
	source string
	file   *syntax.File
}

// A shellFlow is like a [codeFlow] for shell code.
type shellFlow struct {
	variables variables
	builds    bool            // the program runs a build tool
	programs  map[string]bool // the paths that it starts

	uses   pathUses
	source string
}

func newShellFlow() *shellFlow {
	return &shellFlow{variables: make(variables), programs: make(map[string]bool)}
}

// run makes one pass over the scripts, and over the commands of makefiles.
func (f *shellFlow) run(uses pathUses, scripts []shellScript, makeCalls command.Calls) {
	f.uses = uses
	for _, script := range scripts {
		f.source = script.source
		for node := range syntax.Preorder(script.file) {
			f.addNode(node)
		}
	}

	for _, call := range makeCalls {
		var words [][]value
		for _, word := range call.Words {
			words = append(words, []value{{text: word, source: call.Script, isPath: true}})
		}
		f.addCall(words)
		f.builds = true
	}
}

// isBuilt reports whether a path is probably a product of the program's own build. A copy from this machine could keep a
// host with another processor from building its own.
func (f *shellFlow) isBuilt(text string) bool {
	top, _, _ := strings.Cut(text, "/")
	isProduct := slices.Contains([]string{"build", "target", "dist"}, top) || slices.Contains([]string{".a", ".so"}, path.Ext(text))
	return f.builds && (isProduct || f.programs[text])
}

func (f *shellFlow) addNode(node syntax.Node) {
	switch n := node.(type) {
	case *syntax.CallExpr:
		for _, a := range n.Assigns {
			f.assign(a, len(n.Args) > 0)
		}
		var words [][]value
		for _, word := range n.Args {
			words = append(words, f.word(word))
		}
		f.addCall(words)
	case *syntax.DeclClause:
		for _, a := range n.Args {
			f.assign(a, n.Variant.Value == "export")
		}
	case *syntax.WordIter:
		items := f.words(n.Items)
		f.variables.set(n.Name.Value, items)
		f.uses.add(tested, slices.DeleteFunc(slices.Clone(items), func(v value) bool { return !strings.Contains(v.text, "*") }))
	case *syntax.UnaryTest:
		if word, ok := n.X.(*syntax.Word); ok && isFileTest(n.Op.String()) {
			f.uses.add(tested, f.word(word))
		}
	case *syntax.Redirect:
		switch n.Op {
		case syntax.RdrIn, syntax.RdrInOut:
			f.read(f.word(n.Word))
		case syntax.RdrOut, syntax.RdrAll:
			f.uses.add(written, f.word(n.Word))
		}
	}
}

func isFileTest(operator string) bool {
	return len(operator) == 2 && operator[0] == '-' && strings.Contains("defrsx", operator[1:])
}

// assign evaluates an assignment. Any program may read a variable that is exported.
func (f *shellFlow) assign(a *syntax.Assign, isExported bool) {
	if a.Name == nil {
		return
	}

	var values []value
	switch {
	case a.Array != nil:
		for _, element := range a.Array.Elems {
			values = union(values, f.word(element.Value))
		}
	case a.Naked:
		values, _ = f.variables.get(a.Name.Value)
	default:
		values = f.word(a.Value)
	}

	values = named(a.Name.Value, values)
	f.variables.set(a.Name.Value, values)
	if isExported {
		f.uses.add(configured, values)
	}
}

func (f *shellFlow) words(words []*syntax.Word) (values []value) {
	for _, word := range words {
		values = union(values, f.word(word))
	}
	return values
}

// word returns the values of a word, which may be nil.
func (f *shellFlow) word(word *syntax.Word) []value {
	if word == nil {
		return nil
	}
	return f.parts(word.Parts)
}

func (f *shellFlow) parts(parts []syntax.WordPart) []value {
	values := []value{{source: f.source, isPath: true}}
	for i, part := range parts {
		next := []value{{text: computed}}
		switch p := part.(type) {
		case *syntax.Lit:
			next[0].text = strings.ReplaceAll(p.Value, `\ `, " ")
		case *syntax.SglQuoted:
			next[0].text = p.Value
		case *syntax.DblQuoted:
			next = f.parts(p.Parts)
		case *syntax.ParamExp:
			next = f.parameter(p)
		}
		if i < len(parts)-1 {
			f.uses.add(extended, next)
		}
		values = concat(values, "", next)
	}
	return values
}

// parameter returns the values of an expansion. A directory of the machine becomes "~".
func (f *shellFlow) parameter(p *syntax.ParamExp) []value {
	if p.Param == nil {
		return nil
	}
	name := p.Param.Value
	values, isSet := f.variables.get(name)

	hasDefault := p.Exp != nil && strings.ContainsAny(p.Exp.Op.String(), "-=")
	isChanged := p.Exp != nil || p.Repl != nil || p.Slice != nil || p.Length
	isOfMachine := name == "HOME" || hasAny(wordsOf(name), []string{"tmpdir", "tmp", "scratch"})
	switch {
	case hasDefault:
		if !isSet {
			values = []value{{text: "{" + name + "}"}}
		}
		return union(values, named(name, f.word(p.Exp.Word)))
	case !isSet && isOfMachine:
		return machineDir()
	case isChanged, len(values) == 0:
		return []value{{text: "{" + name + "}"}}
	}
	return values
}

// read adds files that the script certainly reads, except those that it has written before.
func (f *shellFlow) read(values []value) {
	f.uses.add(read, slices.DeleteFunc(slices.Clone(values), func(v value) bool { return f.uses.has(written, v.text) }))
}

// A utility is a kind of program, as far as its arguments are concerned.
type utility int

const (
	otherProgram utility = iota
	noFiles
	buildTool
	fileReader
	fileTester
	fileCopier
	fileWriter
	fileRemover
	dirChanger
)

var utilities = sync.OnceValue(func() map[string]utility {
	return tableOf(map[string]utility{
		"echo printf module ml git chmod basename dirname realpath readlink seq sleep exit return read set unset shift trap mktemp tr":   noFiles,
		"make gmake cmake ninja meson cargo go mvn gradle gradlew cc c++ gcc g++ clang gfortran nvcc mpicc javac npm yarn pnpm pip pip3": buildTool,
		". source cat zcat head tail wc ls find du paste cmp diff md5sum sha256sum":                                                      fileReader,
		"[ test":          fileTester,
		"cp mv ln rsync":  fileCopier,
		"mkdir touch tee": fileWriter,
		"rm rmdir":        fileRemover,
		"cd pushd":        dirChanger,
	})
})

// addCall adds the words of a simple command.
func (f *shellFlow) addCall(words [][]value) {
	if len(words) == 0 {
		return
	}
	kind := otherProgram
	for _, program := range words[0] {
		kind = utilities()[path.Base(program.text)]
		if strings.Contains(program.text, "/") {
			f.programs[path.Clean(program.text)] = true
			f.uses.add(passed, []value{program})
		}
	}
	f.builds = f.builds || kind == buildTool

	option := ""
	for i, values := range words[1:] {
		previous := option
		option = ""
		if len(values) > 0 && strings.HasPrefix(values[0].text, "-") && !strings.Contains(values[0].text, "=") {
			option = values[0].text
			continue
		}

		isLast := i == len(words)-2
		switch {
		case kind == noFiles, kind == buildTool, kind == fileTester && !isFileTest(previous): // the word is no input
		case kind == fileTester, kind == dirChanger:
			f.uses.add(tested, values)
		case kind == fileWriter, kind == fileCopier && isLast:
			f.uses.add(written, values)
		case kind == fileRemover:
			f.uses.add(removed, values)
		case kind == fileReader:
			f.read(values)
		default:
			f.uses.add(passed, named(previous, withoutKeys(values)))
		}
	}
}

// withoutKeys returns the values of arguments such as --data=x and data=x.
func withoutKeys(values []value) (plain []value) {
	for _, v := range values {
		key, rest, hasKey := strings.Cut(v.text, "=")
		if !hasKey {
			plain = append(plain, v)
			continue
		}
		v.text = rest
		plain = append(plain, named(key, []value{v})...)
	}
	return plain
}
