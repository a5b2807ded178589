package repocheck

import (
	"fmt"
	"go/ast"
	"io/fs"
	"regexp"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// posixCommand matches the commands in a hint that only a POSIX shell can run.
var posixCommand = regexp.MustCompile(`\b(run|or|with|:) (export|unset|eval|source|cat|cp|rm|kill|diff) |\| sh\b|\brun [A-Z_]+=|date -u`)

// TestHintsSuitEveryShell checks that the launcher's hints do not assume a POSIX shell on the user's machine.
func TestHintsSuitEveryShell(t *testing.T) {
	t.Parallel()
	for _, name := range posixHints(t, repository) {
		t.Errorf("%s has a hint for a POSIX shell: use gat/x/usershell", name)
	}
}

func TestPOSIXHintsAreFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"launcher/p.go": {Data: []byte(`package launcher
		func quoted() error { return hint.Errorf(err, "add --input %s", shellquote.Readable(name)) }
		func exported() string { advice := "run export A=1"; return hint.Add(text, advice) }
		func portable() error { return hint.Errorf(err, "add --input %s", usershell.Quote(name)) }
		func script() string { return "run export A=" + shellquote.Readable(value) }
	`)}}
	want := []string{"launcher.exported", "launcher.quoted"}
	if diff := cmp.Diff(want, posixHints(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// posixHints returns the sorted names of the functions that create a hint, and that also contain a POSIX command
// or quote text for people with package shellquote. Pilots are exempt, because they do not know the user's shell.
func posixHints(t *testing.T, root fs.FS) []string {
	t.Helper()
	var names []string
	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) {
		if matches(pkg, "pilot/... backends/testbed/...") {
			return
		}
		for _, decl := range f.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && hasPOSIXHint(fn) {
				names = append(names, fmt.Sprintf("%s.%s", pkg, fn.Name))
			}
		}
	})
	slices.Sort(names)
	return names
}

func hasPOSIXHint(fn *ast.FuncDecl) bool {
	var hasHint, isPOSIX bool
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			isPOSIX = isPOSIX || posixCommand.MatchString(n.Value)
		case *ast.SelectorExpr:
			switch fmt.Sprintf("%v.%v", n.X, n.Sel) {
			case "hint.Add", "hint.Errorf":
				hasHint = true
			case "shellquote.Readable", "shellquote.JoinReadable":
				isPOSIX = true
			}
		}
		return true
	})
	return hasHint && isPOSIX
}
