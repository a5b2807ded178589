package repocheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"regexp"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// foreignText lists the functions that may match the text of an error. That text comes from another
// program or library, which offers no type or code for it.
var foreignText = []string{
	"backends/arc.create",                          // ARC has one status code for all rejected jobs
	"backends/batch/sge.Dialect",                   // the letters of Grid Engine's job states
	"backends/batch/slurm.isAmbiguous",             // the reasons of Slurm
	"backends/ec2/sdk.classify",                    // Amazon's client library
	"backends/k8s.exitStatus",                      // the reason codes of Kubernetes
	"backends/k8s.podStatus",                       // the reason codes of Kubernetes
	"backends/k8s.podlessStatus",                   // the events of Kubernetes
	"backends/shell.fileError",                     // SFTP servers and remote shells
	"backends/ssh.checkCertificate",                // x/crypto/ssh
	"backends/ssh.failure",                         // x/crypto/ssh
	"backends/ssh.handshakeError",                  // x/crypto/ssh
	"backends/ssh.noAuthority",                     // x/crypto/ssh
	"cmd/zorilla/internal/help.FlagMistake",        // the flag parser
	"gat/x/hint.Of",                                // fmt.Errorf does not expose the context that it adds to its cause
	"launcher/sites.parseTOML",                     // the TOML parser
	"launcher/software/internal/python.runCompile", // uv
}

var (
	// matchers are the functions of packages strings, bytes and regexp that search in a text.
	matchers = regexp.MustCompile(`^(Contains|HasPrefix|HasSuffix|Cut|CutPrefix|CutSuffix|TrimPrefix|TrimSuffix|` +
		`Index|LastIndex|EqualFold|Replace|MatchString|Find(All)?String\w*|ReplaceAllString\w*)$`)

	// messageFields are the names of the fields that hold a message.
	messageFields = []string{"Error", "Reason", "Hint", "Detail", "Why", "Meaning", "Warning"}
)

// TestNoMessageMatching checks that the product never decides by the wording of its own messages.
// Use errors.Is, errors.AsType or a wire.Reason instead.
func TestNoMessageMatching(t *testing.T) {
	t.Parallel()
	found := messageMatchers(t, repository)
	for _, name := range found {
		if !slices.Contains(foreignText, name) {
			t.Errorf("%s matches the text of a message: use a type or a code", name)
		}
	}
	for _, name := range foreignText {
		if !slices.Contains(found, name) {
			t.Errorf("%s needs no exception any more", name)
		}
	}
}

func TestMessageMatchingIsFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"p/p.go": {Data: []byte(`package p
		func direct() bool { return strings.Contains(err.Error(), "full") }
		func variable() bool { text := strings.ToLower(err.Error()); return re.MatchString(text) }
		func field() bool { return strings.HasPrefix(event.Reason, "used ") }
		func compared() bool { return event.Reason == "walltime" }
		func switched() { switch err.Error() { case "gone": } }
		func empty() bool { return event.Reason == "" }
		func typed() bool { return event.Reason.Code == wire.ReasonWalltime }
		func printed() string { return strings.TrimSpace(err.Error()) }
	`)}}
	want := []string{"p.compared", "p.direct", "p.field", "p.switched", "p.variable"}
	if diff := cmp.Diff(want, messageMatchers(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// messageMatchers returns the sorted names of the product's functions that match the text of a message.
func messageMatchers(t *testing.T, root fs.FS) []string {
	t.Helper()
	var names []string
	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) {
		if matches(pkg, "backends/testbed/... backends/batch/batchtest gat/gattest launcher/e2e/...") {
			return // these are tests
		}
		for _, decl := range f.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && matchesMessage(fn) {
				names = append(names, fmt.Sprintf("%s.%s", pkg, fn.Name))
			}
		}
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// matchesMessage reports whether a function searches in a message, or compares one with a literal.
// It follows a message through the function's own variables only.
func matchesMessage(fn *ast.FuncDecl) bool {
	found := false
	vars := make(messageVars)
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			if id, ok := n.Lhs[0].(*ast.Ident); ok && vars.isMessage(n.Rhs[0]) {
				vars[id.Name] = true
			}
		case *ast.CallExpr:
			if s, ok := n.Fun.(*ast.SelectorExpr); ok && matchers.MatchString(s.Sel.Name) {
				found = found || slices.ContainsFunc(n.Args, vars.isMessage)
			}
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				found = found || (vars.isMessage(n.X) && isText(n.Y))
			}
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				found = found || (vars.isMessage(n.Tag) && slices.ContainsFunc(clause.(*ast.CaseClause).List, isText))
			}
		}
		return !found
	})
	return found
}

// messageVars is the set of the variables that hold a message.
type messageVars map[string]bool

// isMessage reports whether the value of an expression is a message.
func (vars messageVars) isMessage(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return vars[e.Name]
	case *ast.SelectorExpr:
		return slices.Contains(messageFields, e.Sel.Name)
	case *ast.CallExpr:
		s, ok := e.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		switch s.Sel.Name {
		case "Error", "OneLine", "Reason":
			return true
		case "ToLower", "TrimSpace":
			return slices.ContainsFunc(e.Args, vars.isMessage)
		}
	}
	return false
}

// isText reports whether an expression is a string literal that is not empty.
func isText(e ast.Expr) bool {
	lit, ok := e.(*ast.BasicLit)
	return ok && lit.Kind == token.STRING && len(lit.Value) > len(`""`)
}
