package repocheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// TestDensity checks that the program code has none of the habits that save lines at the reader's expense.
func TestDensity(t *testing.T) {
	t.Parallel()
	for _, found := range compressedCode(t, repository) {
		t.Error(found)
	}
}

func TestCompressedCodeIsFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"p/a.go": {Data: []byte(`package p
var v, w = 1, 2
func f() {
	_ = a || (b && c)
	_ = a || b && c
	a, b = b, a
	a, err := g()
	for i, j := 0, n; i < j; i, j = i+1, j-1 {}
	a, b = 1, 2
	if a, b := 1, 2; a < b {}
	switch {
	case explained: // the caller retries
	case explainedBelow:
		// The caller retries.
	case empty:
	case busy:
		g() // not about the empty case
	}
}`)}}
	want := []string{
		"p: assign one variable on a line: v, w = 1, 2",
		"p: add parentheses around &&, or name that condition: a || b && c",
		"p: assign one variable on a line: a, b = 1, 2",
		"p: assign one variable on a line: a, b := 1, 2",
		"p: add a comment that says why nothing happens: case empty:",
	}
	if diff := cmp.Diff(want, compressedCode(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// compressedCode returns the package, the remedy and the text of each compressed expression or statement.
func compressedCode(t *testing.T, root fs.FS) []string {
	t.Helper()
	var found []string
	eachFile(t, root, func(pkg string, src []byte, f *ast.File) {
		text := func(from, to token.Pos) string { return string(src[from-f.FileStart : to-f.FileStart]) }
		report := func(n ast.Node, remedy string) {
			found = append(found, fmt.Sprintf("%s: %s: %s", pkg, remedy, text(n.Pos(), n.End())))
		}

		loopClauses := make(map[ast.Stmt]bool) // each has room for only one statement
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.BinaryExpr:
				if n.Op == token.LOR && (isBareAnd(n.X) || isBareAnd(n.Y)) {
					report(n, "add parentheses around &&, or name that condition")
				}
			case *ast.ForStmt:
				loopClauses[n.Init] = true
				loopClauses[n.Post] = true
			case *ast.AssignStmt:
				if len(n.Rhs) > 1 && !isSwap(n) && !loopClauses[n] {
					report(n, "assign one variable on a line")
				}
			case *ast.GenDecl:
				for _, spec := range n.Specs {
					if v, ok := spec.(*ast.ValueSpec); ok && n.Tok == token.VAR && len(v.Values) > 1 {
						report(v, "assign one variable on a line")
					}
				}
			case *ast.SwitchStmt:
				for _, clause := range unexplainedCases(n.Body, text) {
					report(clause, "add a comment that says why nothing happens")
				}
			case *ast.TypeSwitchStmt:
				for _, clause := range unexplainedCases(n.Body, text) {
					report(clause, "add a comment that says why nothing happens")
				}
			}
		}
	})
	return found
}

// isBareAnd reports whether e is a && expression without parentheses.
func isBareAnd(e ast.Expr) bool {
	b, ok := e.(*ast.BinaryExpr)
	return ok && b.Op == token.LAND
}

// isSwap reports whether an assignment has the form a, b = b, a.
func isSwap(s *ast.AssignStmt) bool {
	same := func(a, b ast.Expr) bool { return types.ExprString(a) == types.ExprString(b) }
	return len(s.Rhs) == 2 && same(s.Lhs[0], s.Rhs[1]) && same(s.Lhs[1], s.Rhs[0])
}

// unexplainedCases returns the cases of a switch that have neither a statement nor a comment.
func unexplainedCases(body *ast.BlockStmt, text func(from, to token.Pos) string) (list []*ast.CaseClause) {
	for i, s := range body.List {
		end := body.Rbrace
		if i+1 < len(body.List) {
			end = body.List[i+1].Pos()
		}
		clause := s.(*ast.CaseClause)
		if len(clause.Body) == 0 && !strings.Contains(text(clause.Pos(), end), "//") {
			list = append(list, clause)
		}
	}
	return list
}
