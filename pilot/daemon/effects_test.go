package daemon

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"iter"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/core"
)

// effectHandlers lists, for each role that the comments of core.Effects may name, the directories
// with that role's handlers.
var effectHandlers = map[string][]string{
	"all":      {"../agent", "../internal/roster"},
	"pilot":    {".", "../executor"},
	"hub":      {"../hub"},
	"launcher": {"../../launcher/runner", "../../launcher/session"},
}

// Every field of core.Effects must name the roles that handle it, and each of those roles must have
// a function that takes the effects and reads the field. No role may read a field that does not name it.
func TestEffectsAreHandled(t *testing.T) {
	t.Parallel()
	documented := documentedRoles(t, "../core", "../core/job", "../core/sweep", "../../overlay/member")
	handled := make(map[string]map[string]bool)
	for role, dirs := range effectHandlers {
		handled[role] = effectsReadIn(t, dirs...)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[core.Effects]()) {
		if field.Anonymous {
			continue
		}
		roles := documented[field.Name]
		if len(roles) == 0 {
			t.Errorf(`the comment of Effects.%s has no line "Roles: ..."`, field.Name)
		}
		for _, role := range roles {
			if !handled[role][field.Name] {
				t.Errorf("Effects.%s has no handler for the role %q in %v", field.Name, role, effectHandlers[role])
			}
		}
		for role, fields := range handled {
			// The agent may observe any effect.
			if role != "all" && fields[field.Name] && !slices.Contains(roles, role) {
				t.Errorf("Effects.%s has a handler for the role %q, which its comment does not name", field.Name, role)
			}
		}
	}
}

// documentedRoles returns the roles in the field comments of core.Effects and the types that it embeds.
func documentedRoles(t *testing.T, dirs ...string) map[string][]string {
	line := regexp.MustCompile(`(?m)^Roles: (.*)\.$`)
	roles := make(map[string][]string)
	for node := range syntax(t, dirs) {
		spec, ok := node.(*ast.TypeSpec)
		if !ok || !slices.Contains([]string{"Effects", "Work", "Transfers"}, spec.Name.Name) {
			continue
		}
		for _, field := range spec.Type.(*ast.StructType).Fields.List {
			match := line.FindStringSubmatch(field.Doc.Text())
			if match != nil && len(field.Names) == 1 {
				roles[field.Names[0].Name] = strings.Split(match[1], ", ")
			}
		}
	}
	return roles
}

// effectsReadIn returns the fields that functions select from a parameter of type core.Effects.
func effectsReadIn(t *testing.T, dirs ...string) map[string]bool {
	fields := make(map[string]bool)
	for node := range syntax(t, dirs) {
		function, ok := node.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for _, param := range function.Type.Params.List {
			if strings.TrimPrefix(types.ExprString(param.Type), "*") != "core.Effects" || len(param.Names) == 0 {
				continue
			}
			for inner := range ast.Preorder(function.Body) {
				selector, ok := inner.(*ast.SelectorExpr)
				if ok && types.ExprString(selector.X) == param.Names[0].Name {
					fields[selector.Sel.Name] = true
				}
			}
		}
	}
	return fields
}

// syntax yields all syntax nodes of the Go files in some directories, except for tests.
func syntax(t *testing.T, dirs []string) iter.Seq[ast.Node] {
	var files []*ast.File
	for _, dir := range dirs {
		paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(paths) == 0 {
			t.Fatalf("no Go files in %s: %v", dir, err)
		}
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
	}
	return func(yield func(ast.Node) bool) {
		for _, file := range files {
			for node := range ast.Preorder(file) {
				if !yield(node) {
					return
				}
			}
		}
	}
}
