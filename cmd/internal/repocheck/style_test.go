package repocheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// TestInitClauses checks that no work is hidden in the init clause of an if or switch statement.
// The clause may declare variables, or assign an error or an ok value.
func TestInitClauses(t *testing.T) {
	t.Parallel()
	for _, found := range hiddenWork(t, repository) {
		t.Errorf("%s: move this init clause to a line of its own", found)
	}
}

func TestHiddenWorkIsFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"p/a.go": {Data: []byte(`package p
func f() {
	if n := g(); n > 0 {}
	if n, err = g(); err != nil {}
	if r.closeErr = g(); r.closeErr != nil {}
	if v, ok = m[k]; ok {}
	if g(); done {} else if n++; n > 1 {}
	if unlisted = false; resume {}
	switch n += 2; n {}
}`)}}
	want := []string{"p: g()", "p: n++", "p: unlisted = false", "p: n += 2"}
	if diff := cmp.Diff(want, hiddenWork(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// hiddenWork returns the package and the text of each forbidden init clause.
func hiddenWork(t *testing.T, root fs.FS) []string {
	t.Helper()
	var found []string
	eachFile(t, root, func(pkg string, src []byte, f *ast.File) {
		for n := range ast.Preorder(f) {
			var clause ast.Stmt
			switch n := n.(type) {
			case *ast.IfStmt:
				clause = n.Init
			case *ast.SwitchStmt:
				clause = n.Init
			case *ast.TypeSwitchStmt:
				clause = n.Init
			}
			if clause != nil && !allowedClause(clause) {
				text := src[clause.Pos()-f.FileStart : clause.End()-f.FileStart]
				found = append(found, fmt.Sprintf("%s: %s", pkg, text))
			}
		}
	})
	return found
}

// allowedClause reports whether s may be an init clause.
func allowedClause(s ast.Stmt) bool {
	assign, ok := s.(*ast.AssignStmt)
	return ok && (assign.Tok == token.DEFINE || slices.ContainsFunc(assign.Lhs, isErrOrOK))
}

// isErrOrOK reports whether e is a variable or field whose name is ok or ends in err.
func isErrOrOK(e ast.Expr) bool {
	if field, ok := e.(*ast.SelectorExpr); ok {
		e = field.Sel
	}
	id, ok := e.(*ast.Ident)
	return ok && (id.Name == "ok" || strings.HasSuffix(strings.ToLower(id.Name), "err"))
}

// TestReceiverNames checks that a receiver of one letter is the initial of a word in the name of its type.
func TestReceiverNames(t *testing.T) {
	t.Parallel()
	eachFile(t, repository, func(pkg string, _ []byte, f *ast.File) {
		for _, decl := range f.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok || fn.Recv == nil || len(fn.Recv.List[0].Names) == 0 {
				continue
			}

			name := fn.Recv.List[0].Names[0].Name
			typeName := strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")
			isInitial := strings.HasPrefix(typeName, name) || strings.Contains(typeName, strings.ToUpper(name))
			if len(name) == 1 && name != "_" && !isInitial {
				t.Errorf("%s: the receiver of %s.%s is %s", pkg, typeName, fn.Name, name)
			}
		}
	})
}
