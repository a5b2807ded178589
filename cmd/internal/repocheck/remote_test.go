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

// hostPackage builds the commands that use the directories of sessions. Each of them enters its directory with a check.
const hostPackage = "launcher/provision/host"

// uncheckedFuncs lists the other functions that run a command or open a path at a site, and why they need no check.
var uncheckedFuncs = map[string]string{
	"launcher/check.inspect":                    "its probe enters the directories that it tests",
	"launcher/provision.SampleJob":              "its command does nothing",
	"launcher/provision.probe":                  "it runs an empty command",
	"launcher/provision.command":                "inside.sh finds the pilot's directory through the pilot's process",
	"launcher/provision.forward":                "a connected agent holds the directory",
	"launcher/provision.listen":                 "it lists network addresses",
	"launcher/provision.loginBriefly":           "it runs an empty command",
	"launcher/provision.prepareBehind":          "it runs an empty command",
	"launcher/provision.start":                  "the local site holds the directory as an agent does",
	"launcher/provision.startFromFiles":         "the backend enters the job's new directory",
	"launcher/provision.tryInside":              "it lists processes",
	"launcher/provision/cleanup.removeFromHost": "cache.sh enters the directories that it finds",
	"launcher/provision/cleanup.submitRemoval":  "cache.sh enters the directories that it finds",
	"launcher/provision/internal/bootstrap.run": "an instance has no other users",
	"launcher/sitefiles.Answer":                 "the user has named the paths",
	"launcher/sites.TryShell":                   "it runs an empty command",
}

// Another user can create any path that Zorilla has removed at a site. Code must reach such a path through host.Dir.
func TestRemoteCommandsEnterTheirDirectory(t *testing.T) {
	t.Parallel()
	found := remoteAccesses(t, repository)
	for _, name := range found {
		if uncheckedFuncs[name] == "" {
			t.Errorf("%s uses a site without host.Dir: use host.InDir, or list the function with the reason", name)
		}
	}
	for name := range uncheckedFuncs {
		if !slices.Contains(found, name) {
			t.Errorf("%s is listed, but does not use a site", name)
		}
	}
}

func TestRemoteAccessesAreFound(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{"launcher/provision/a.go": {Data: []byte(`package p
func run()     { _ = gat.Command{Argv: argv} }
func submit()  { _ = gat.JobSpec{Argv: []string{"/bin/sh"}} }
func output()  { spec.Stderr = path }
func script()  { h.Script(ctx, text, nil, path) }
func put()     { h.Gat.Put(ctx, path, 0o600, r) }
func checked() { h.RunIn(ctx, dir, script, nil); spec.Argv = pilot.Argv("", "agent") }
`)}}
	want := []string{"launcher/provision.run", "launcher/provision.submit", "launcher/provision.output", "launcher/provision.script", "launcher/provision.put"}
	if diff := cmp.Diff(want, remoteAccesses(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// remoteAccesses returns the functions of the launcher that name a command or a path of a site by themselves.
func remoteAccesses(t *testing.T, root fs.FS) (found []string) {
	t.Helper()
	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) {
		if pkg == hostPackage || !matches(pkg, "launcher/... cmd/zorilla/...") || matches(pkg, "launcher/e2e/... launcher/internal/world") {
			return
		}
		for _, decl := range f.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if ok && accessesSite(pkg, fn) {
				found = append(found, pkg+"."+fn.Name.Name)
			}
		}
	})
	return found
}

func accessesSite(pkg string, fn *ast.FuncDecl) bool {
	provisions := matches(pkg, "launcher/provision/... launcher/check") && pkg != "launcher/provision/internal/hosttest"
	for n := range ast.Preorder(fn) {
		switch n := n.(type) {
		case *ast.CompositeLit:
			from, name := selected(n.Type)
			isCommand := from == "gat" && (name == "Command" || name == "JobSpec")
			if isCommand && (hasKey(n, "Argv") || hasKey(n, "Stderr")) {
				return true
			}
		case *ast.AssignStmt:
			from, name := selected(n.Lhs[0])
			setsPath := from == "spec" && slices.Contains([]string{"Argv", "Dir", "Stderr"}, name)
			if provisions && setsPath && !isCallOf(n.Rhs[0], "Argv") {
				return true
			}
		case *ast.CallExpr:
			if (provisions && isCallOf(n, "Script")) || isFileOperation(n) {
				return true
			}
		}
	}
	return false
}

// isCallOf reports whether e calls a method with the given name.
func isCallOf(e ast.Expr, method string) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	fun, ok := call.Fun.(*ast.SelectorExpr)
	return ok && fun.Sel.Name == method
}

// isFileOperation reports whether a call passes a path to the login of a host.
func isFileOperation(call *ast.CallExpr) bool {
	fun, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || !slices.Contains([]string{"Put", "Get", "Remove", "Forward"}, fun.Sel.Name) {
		return false
	}
	login, ok := fun.X.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Gat", "login"}, fmt.Sprint(login.Sel))
}
