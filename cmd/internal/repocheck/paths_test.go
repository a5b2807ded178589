package repocheck

import (
	"fmt"
	"go/ast"
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// runsOnWindows lists the packages whose results go from a launcher on Windows to a site.
const runsOnWindows = "gat/... backends/... launcher/... pilot/boot staging"

// slashFields lists the names of the fields that hold paths in a project, in a file set or at a site.
var slashFields = []string{"Dst", "dst", "At", "at", "Argv", "Link"}

// separatorFuncs lists the functions of package filepath whose results have this machine's separators.
var separatorFuncs = []string{"Abs", "Clean", "Dir", "EvalSymlinks", "FromSlash", "Join", "Rel"}

// TestPathKinds checks that package filepath does not make a path for a site. Such a path would have backslashes on
// Windows. The import rules keep filepath out of the packages that have no other paths.
func TestPathKinds(t *testing.T) {
	t.Parallel()
	for _, found := range localPathsForSites(t, repository) {
		t.Errorf("%s: use package path, or filepath.ToSlash", found)
	}
}

func TestLocalPathsForSitesAreFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"launcher/a.go": {Data: []byte(`package p
func f() {
	_ = Input{Src: filepath.Join(a, b), Dst: filepath.Clean(a)}
	_ = Input{Dst: filepath.ToSlash(filepath.Clean(b))}
	in.Dst = path.Join(a, filepath.Dir(b))
	in.Dst = filepath.Base(filepath.Dir(b))
	_ = wire.SearchDir{Dir: filepath.Join(a, c)}
	_ = wire.SearchDir{Dir: filepath.Join(a, d), Local: true}
	_ = install.Step{Env: []string{"A=" + filepath.Join(a, e)}}
	_ = filepath.Join(root, filepath.FromSlash(in.Dst))
}`)}}
	want := []string{"launcher: filepath.Clean(a)", "launcher: filepath.Dir(b)", "launcher: filepath.Join(a, c)", "launcher: filepath.Join(a, e)"}
	if diff := cmp.Diff(want, localPathsForSites(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// localPathsForSites returns the package and the text of each call of filepath whose result is stored in one of the
// slashFields, in a message, or in a step of an installation.
func localPathsForSites(t *testing.T, root fs.FS) (found []string) {
	t.Helper()
	eachFile(t, root, func(pkg string, src []byte, f *ast.File) {
		check := func(value ast.Node) {
			ast.Inspect(value, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				from, name := selected(call.Fun)
				if from == "filepath" && slices.Contains(separatorFuncs, name) {
					found = append(found, fmt.Sprintf("%s: %s", pkg, src[call.Pos()-f.FileStart:call.End()-f.FileStart]))
				}
				return from == "path" || from == "cmp" || from == "slices" || from == "strings" || from == "fmt"
			})
		}

		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CompositeLit:
				if from, _ := selected(n.Type); (from == "wire" || from == "install") && !hasKey(n, "Local") {
					check(n)
					return false
				}
			case *ast.KeyValueExpr:
				if slices.Contains(slashFields, fmt.Sprint(n.Key)) {
					check(n.Value)
				}
			case *ast.AssignStmt:
				if _, field := selected(n.Lhs[0]); slices.Contains(slashFields, field) {
					check(n.Rhs[0])
				}
			}
			return matches(pkg, runsOnWindows)
		})
	})
	return found
}

// selected returns the two parts of an expression such as filepath.Join. Both are empty for any other expression.
func selected(e ast.Expr) (from, name string) {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return fmt.Sprint(s.X), s.Sel.Name
	}
	return "", ""
}

func hasKey(literal *ast.CompositeLit, key string) bool {
	return slices.ContainsFunc(literal.Elts, func(e ast.Expr) bool {
		pair, ok := e.(*ast.KeyValueExpr)
		return ok && fmt.Sprint(pair.Key) == key
	})
}
