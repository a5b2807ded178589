package repocheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// stable lists the packages whose API does not change between releases.
var stable = []string{"backends/all", "gat", "gat/gattest", "gat/iaas", "launcher", "pilot/jel"}

// openSets lists the string types whose values are documented words. They need no constants in a stable package.
var openSets = []string{"launcher/record.Kind", "launcher/record.NoteCode", "launcher/record.WarningCode", "overlay/wire.ReasonCode"}

// A program that imports only stable packages can name every type that they give it or take from it. A type
// of another package becomes stable through an alias, together with its exported fields, methods and constants.
func TestStableAPI(t *testing.T) {
	t.Parallel()
	for _, leak := range leaks(t, repository) {
		t.Error(leak)
	}
}

func TestStableAPIReportsLeaks(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{
		"go.mod": {Data: []byte("module example.org/m\n")},
		"launcher/a.go": {Data: []byte(`package launcher
			import ("time"; r "example.org/m/launcher/record")
			type Event = r.Event
			type State = r.State
			const Up = r.Up
			type Job struct { Began time.Time; Logs map[string][]*r.Log; dir r.Dir }
			func (j *Job) Plan(func(r.Plan)) { var _ r.Dir }
			func (j *Job) open() r.Dir
			var Default r.Options`)},
		"launcher/record/a.go": {Data: []byte(`package record
			type Event struct { State State; Header }
			func (Event) Site() Site
			type State int
			const ( Up State = iota; Down; failed )
			type ( Dir int; Header int; Log int; Options int; Plan int; Site int )`)},
	}
	want := []string{
		"launcher.Default exposes launcher/record.Options",
		"launcher.Job exposes launcher/record.Log",
		"launcher.Job exposes launcher/record.Plan",
		"launcher/record.Event exposes launcher/record.Header",
		"launcher/record.Event exposes launcher/record.Site",
		"launcher/record.State has the constant Down, which no stable package declares",
	}
	if diff := cmp.Diff(want, leaks(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A symbol is an exported name at the top level of a package of the module.
type symbol struct{ pkg, name string }

func (s symbol) String() string { return s.pkg + "." + s.name }
func (s symbol) isStable() bool { return slices.Contains(stable, s.pkg) }

// An api describes the exported declarations of a module.
type api struct {
	mentions  map[symbol][]symbol // the types in the exported parts of a declaration, and of its methods
	constants map[symbol][]symbol // the constants of a type
	equals    map[symbol]symbol   // the original of an alias, or of a constant that repeats another
}

// leaks returns the sorted places at which the stable packages of a module expose other types.
func leaks(t *testing.T, root fs.FS) []string {
	t.Helper()
	a := api{make(map[symbol][]symbol), make(map[symbol][]symbol), make(map[symbol]symbol)}
	module := moduleOf(t, root)
	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) { a.addFile(newScope(module, pkg, f), f) })

	adopted := make(map[symbol]bool)
	for s := range a.equals {
		for original, ok := a.equals[s]; ok && s.isStable(); original, ok = a.equals[original] {
			adopted[original] = true
		}
	}
	isPublic := func(s symbol) bool { return s.isStable() || adopted[s] }

	found := make(map[string]bool)
	for s, mentions := range a.mentions {
		if !isPublic(s) {
			continue
		}
		for _, other := range mentions {
			if !isPublic(other) {
				found[fmt.Sprintf("%v exposes %v", s, other)] = true
			}
		}
		for _, c := range a.constants[s] {
			if !isPublic(c) && !slices.Contains(openSets, s.String()) {
				found[fmt.Sprintf("%v has the constant %s, which no stable package declares", s, c.name)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

func (a *api) addFile(in scope, f *ast.File) {
	for _, decl := range f.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			owner := []symbol{{in.pkg, d.Name.Name}}
			if d.Recv != nil {
				owner = in.symbols(d.Recv.List[0].Type)
			}
			if d.Name.IsExported() && len(owner) > 0 {
				a.mention(owner[0], in.symbols(d.Type))
			}
		case *ast.GenDecl:
			a.addGroup(in, d)
		}
	}
}

// addGroup adds a declaration of types, constants or variables.
func (a *api) addGroup(in scope, d *ast.GenDecl) {
	var valueType ast.Expr // a constant without a value has the type of the one before it
	for _, spec := range d.Specs {
		switch s := spec.(type) {
		case *ast.TypeSpec:
			declared := symbol{in.pkg, s.Name.Name}
			a.mention(declared, in.symbols(s.Type))
			if s.Assign.IsValid() {
				a.equate(in, declared, s.Type)
			}
		case *ast.ValueSpec:
			if s.Type != nil || s.Values != nil {
				valueType = s.Type
			}
			for i, name := range s.Names {
				declared := symbol{in.pkg, name.Name}
				types := in.symbols(valueType)
				a.mention(declared, types)
				if d.Tok == token.CONST && name.IsExported() && len(types) == 1 && types[0].pkg == in.pkg {
					a.constants[types[0]] = append(a.constants[types[0]], declared)
				}
				if i < len(s.Values) {
					a.equate(in, declared, s.Values[i])
				}
			}
		}
	}
}

func (a *api) mention(s symbol, types []symbol) {
	if ast.IsExported(s.name) {
		a.mentions[s] = append(a.mentions[s], types...)
	}
}

// equate notes that s is declared as equal to e, if e is a name of another package of the module.
func (a *api) equate(in scope, s symbol, e ast.Expr) {
	if _, ok := e.(*ast.SelectorExpr); ok && ast.IsExported(s.name) {
		for _, original := range in.symbols(e) {
			a.equals[s] = original
		}
	}
}

// A scope resolves the names in one file.
type scope struct {
	pkg     string
	imports map[string]string // the imported packages of the module, by their names in the file
}

func newScope(module, pkg string, f *ast.File) scope {
	in := scope{pkg, make(map[string]string)}
	for _, spec := range f.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		name := path.Base(imported)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if own, ok := strings.CutPrefix(imported, module+"/"); ok {
			in.imports[name] = own
		}
	}
	return in
}

// symbols returns the exported names of the module in a type, which may be nil. It skips unexported fields
// and methods.
func (in scope) symbols(typ ast.Expr) (list []symbol) {
	if typ == nil {
		return nil
	}
	addFields := func(fields *ast.FieldList, all bool) {
		if fields == nil {
			return
		}
		for _, f := range fields.List {
			if all || len(f.Names) == 0 || slices.ContainsFunc(f.Names, (*ast.Ident).IsExported) {
				list = append(list, in.symbols(f.Type)...)
			}
		}
	}

	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.StructType:
			addFields(n.Fields, false)
		case *ast.InterfaceType:
			addFields(n.Methods, false)
		case *ast.FuncType:
			addFields(n.Params, true)
			addFields(n.Results, true)
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok && in.imports[pkg.Name] != "" {
				list = append(list, symbol{in.imports[pkg.Name], n.Sel.Name})
			}
		case *ast.Ident:
			if n.IsExported() {
				list = append(list, symbol{in.pkg, n.Name})
			}
		default:
			return true
		}
		return false
	})
	return list
}
