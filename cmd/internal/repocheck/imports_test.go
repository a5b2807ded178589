package repocheck

import (
	"bufio"
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// repository is the root of the module.
var repository = os.DirFS("../../..")

// A rule restricts the imports of some packages. Lists are separated by spaces, and a name that
// ends in "/..." includes the packages below it. Test files may import anything.
type rule struct {
	packages string // packages that the rule applies to
	except   string // packages that are exempt
	only     string // if set, the only packages of this module that they may import
	never    string // packages of any module that they must not import; "." is every other module
	reason   string
}

var rules = []rule{
	{packages: "gat/... pilot/jel", except: "gat/x/textfile", only: "gat/...", never: ".",
		reason: "it needs only the standard library"},
	{packages: "gat/... pilot/jel", never: "gat/x/textfile",
		reason: "it needs only the standard library"},
	{packages: "backends/...", only: "gat/... backends/...",
		reason: "a backend knows only the site API"},
	{packages: "overlay/...", only: "overlay/...",
		reason: "the overlay is the lowest layer of a node"},
	{packages: "staging/...", only: "overlay/... staging/...",
		reason: "file transfer knows nothing of jobs"},
	{packages: "pilot/... overlay/... staging/... cmd/zorilla-pilot", only: "overlay/... staging/... pilot/...",
		never:  "github.com/pkg/sftp golang.org/x/crypto/ssh/... github.com/aws/... github.com/urfave/cli/...",
		reason: "the pilot is copied to every host and must stay small"},
	{packages: "launcher/...", except: "launcher launcher/frontend launcher/e2e/...", never: "backends/... cmd/... examples/... github.com/urfave/cli/...",
		reason: "the launcher gets its backends and its arguments from the caller"},
	{packages: "launcher/format launcher/sites launcher/internal/tool launcher/record/... launcher/control/... " + projectReaders,
		never:  "launcher launcher/frontend launcher/provision/... launcher/session launcher/results/... launcher/runner/... launcher/daemon/...",
		reason: "descriptions and records do not depend on a running session"},
	{packages: "launcher/provision/... launcher/results/... launcher/internal/checkpoints", never: "launcher launcher/frontend launcher/session launcher/runner/... launcher/daemon/...",
		reason: "it gets a small interface, not the session"},
	{packages: "cmd/... examples/... launcher/slurm/... launcher/python", never: "launcher/runner/... launcher/session",
		reason: "a front end submits jobs only through package frontend"},
	{packages: "./...", except: "overlay/wire", never: "github.com/fxamacker/cbor/...",
		reason: "only overlay/wire knows the encoding"},
	{packages: sitePaths, except: "backends/batch/batchtest", never: "path/filepath",
		reason: "its paths are those of a site or a project, which have slashes on every system"},
	{packages: pure, only: pure + " gat gat/iaas launcher/format", never: "net net/http/... os/... sync/... log/... syscall crypto/tls golang.org/x/sys/... gat/x/filelock gat/x/jobobject gat/x/procstat gat/x/timing gat/x/usershell",
		reason: "a pure package has no I/O, lock or log"},
}

// anywhere lists the small packages that every rule's list of allowed imports includes implicitly.
// They need only the standard library, except that gat/x/textfile uses golang.org/x/text.
const anywhere = "gat/x/backoff gat/x/bytesize gat/x/errno gat/x/filelock gat/x/hint gat/x/jobobject gat/x/lazyregexp gat/x/mono gat/x/pace gat/x/procstat gat/x/quoted gat/x/shellquote gat/x/shortlist gat/x/textfile gat/x/timing gat/x/usershell"

// pure lists the packages that only make decisions. The simulator can run them.
const pure = `
	overlay/wire overlay/gossip overlay/vivaldi overlay/routing overlay/liveness overlay/flood overlay/member
	overlay/sim overlay/sim/vivaldisim staging/stored staging/swarm/internal/picker pilot/core/... pilot/isolation pilot/hub/internal/grow pilot/compat/getopt
	launcher/provision/internal/queue launcher/provision/budget/... launcher/workload/jobscript launcher/workload/selector launcher/workload/tasks launcher/workload/winpath`

// sitePaths lists the packages that handle no path of this machine.
const sitePaths = pure + `
	backends/batch/... backends/gram launcher/provision/host staging/glob`

// removers lists the packages that may call RemoveAll. It would also empty a file system that a
// program has mounted in its directory.
const removers = "staging/disk backends/testbed/... backends/batch/batchtest"

// projectReaders lists the packages that examine a project, which may be untrusted.
const projectReaders = "launcher/software/... launcher/workload/... launcher/internal/command launcher/internal/failure launcher/internal/git"

// clocks lists the functions of package time that pure packages must not use.
var clocks = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// ownRand lists the names in math/rand that pure packages may use, to create their own generators.
var ownRand = []string{"New", "NewPCG", "NewChaCha8", "NewSource", "NewZipf", "Rand", "Source", "PCG", "ChaCha8", "Zipf"}

func TestImports(t *testing.T) {
	t.Parallel()
	for _, wrong := range inspect(t, repository) {
		t.Error(wrong)
	}
}

// Shell code must use gat_remove for every recursive removal.
func TestScriptsRemove(t *testing.T) {
	t.Parallel()
	root := repository
	recursive := regexp.MustCompile(`\brm -[a-zA-Z]*[rR]`)
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || (path.Ext(name) != ".sh" && path.Ext(name) != ".go") || strings.HasSuffix(name, "_test.go") ||
			strings.HasPrefix(name, "backends/testbed/") || name == "gat/remove.sh" {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if at := recursive.Find(text); at != nil {
			t.Errorf("%s: %s empties what is mounted in a directory: use gat_remove of gat/remove.sh", name, at)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The inspection reports each kind of violation.
func TestImportsReportsViolations(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{
		"go.mod":                      {Data: []byte("module example.org/m\n")},
		"gat/a.go":                    {Data: []byte("package gat\nimport _ \"golang.org/x/sys/unix\"\n")},
		"gat/b.go":                    {Data: []byte("package gat\nimport \"os\"\nfunc f(r *os.Root) { r.RemoveAll(\"x\") }\n")},
		"gat/a_test.go":               {Data: []byte("package gat\nimport _ \"example.org/m/backends/ssh\"\n")},
		"backends/ssh/a.go":           {Data: []byte("package ssh\nimport _ \"example.org/m/pilot\"\n")},
		"pilot/core/a.go":             {Data: []byte("package core\nimport (\"time\"; _ \"log/slog\")\nfunc f() { go f(); _ = time.Now }\n")},
		"pilot/core/job/a.go":         {Data: []byte("package job\nimport r \"math/rand/v2\"\nvar x = r.New(nil)\nvar y = r.IntN(3)\n")},
		"overlay/flood/a.go":          {Data: []byte("package flood\nimport _ \"github.com/fxamacker/cbor/v2\"\nvar c chan int\n")},
		"pilot/a.go":                  {Data: []byte("package pilot\nimport _ \"github.com/pkg/sftp\"\n")},
		"launcher/types/a.go":         {Data: []byte("package types\n")},
		"internal/a.go":               {Data: []byte("package internal\n")},
		"launcher/runner/a.go":        {Data: []byte("package runner\nimport _ \"example.org/m/backends/all\"\n")},
		"launcher/testdata/x/a.go":    {Data: []byte("package nothing\nimport _ \"example.org/m/backends/all\"\n")},
		"cmd/zorilla/b.go":            {Data: []byte("package main\nimport _ \"example.org/m/launcher/runner\"\n")},
		"cmd/zorilla/a.go":            {Data: []byte("package main\nimport _ \"example.org/m/backends/all\"\n")},
		"pilot/executor/runtime/a.go": {Data: []byte("package runtime\nimport \"time\"\nvar _ = time.Now\n")},
	}
	want := []string{
		"backends/ssh must not import pilot: a backend knows only the site API",
		"cmd/zorilla must not import launcher/runner: a front end submits jobs only through package frontend",
		"gat calls RemoveAll, which empties what is mounted in a directory: use staging/disk",
		"gat must not import golang.org/x/sys/unix: it needs only the standard library",
		"internal is outside the fixed top-level folders",
		"launcher/runner must not import backends/all: the launcher gets its backends and its arguments from the caller",
		"launcher/types: the package name types is too generic",
		"overlay/flood is pure and has a channel",
		"overlay/flood must not import github.com/fxamacker/cbor/v2: only overlay/wire knows the encoding",
		"pilot must not import github.com/pkg/sftp: the pilot is copied to every host and must stay small",
		"pilot/core is pure and starts a goroutine",
		"pilot/core is pure and uses time.Now",
		"pilot/core must not import log/slog: a pure package has no I/O, lock or log",
		"pilot/core/job is pure and uses math/rand/v2.IntN",
	}
	if diff := cmp.Diff(want, inspect(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// inspect returns the sorted rule violations in a module.
func inspect(t *testing.T, root fs.FS) []string {
	t.Helper()
	module := moduleOf(t, root)
	found := make(map[string]bool)
	report := func(format string, args ...any) { found[fmt.Sprintf(format, args...)] = true }

	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) { inspectFile(pkg, module, f, report) })
	if len(found) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(found))
}

// moduleOf returns the path of a module.
func moduleOf(t *testing.T, root fs.FS) string {
	t.Helper()
	mod, err := fs.ReadFile(root, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := bufio.NewReader(bytes.NewReader(mod)).ReadLine()
	return strings.TrimPrefix(string(line), "module ")
}

// eachFile parses each file of program code in a module.
func eachFile(t *testing.T, root fs.FS, visit func(pkg string, src []byte, f *ast.File)) {
	t.Helper()
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		if d.IsDir() {
			if name != "." && (base == "testdata" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_")) {
				return fs.SkipDir
			}
			return nil
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		src, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, src, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		visit(path.Dir(name), src, f)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func inspectFile(pkg, module string, f *ast.File, report func(string, ...any)) {
	if slices.Contains([]string{"util", "utils", "common", "helper", "helpers", "types", "manager", "base", "misc"}, path.Base(pkg)) {
		report("%s: the package name %s is too generic", pkg, path.Base(pkg))
	}
	top, _, _ := strings.Cut(pkg, "/")
	if !matches(top, "gat backends overlay staging pilot launcher cmd examples") {
		report("%s is outside the fixed top-level folders", pkg)
	}
	imported := make(map[string]string) // import paths by local name
	for _, spec := range f.Imports {
		name, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // the compiler reports this
		}
		local := path.Base(name)
		if local == "v2" {
			local = path.Base(path.Dir(name))
		}
		if spec.Name != nil {
			local = spec.Name.Name
		}
		imported[local] = name
		name, own := strings.CutPrefix(name, module+"/")
		for _, r := range rules {
			if matches(pkg, r.packages) && !matches(pkg, r.except) && r.forbids(name, own) {
				report("%s must not import %s: %s", pkg, name, r.reason)
			}
		}
	}
	if !matches(pkg, removers) {
		ast.Inspect(f, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "RemoveAll" {
				report("%s calls RemoveAll, which empties what is mounted in a directory: use staging/disk", pkg)
			}
			return true
		})
	}
	if matches(pkg, projectReaders) {
		ast.Inspect(f, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && fmt.Sprint(s.X) == "exec" && strings.HasPrefix(s.Sel.Name, "Command") {
				report("%s starts a program itself: use launcher/internal/tool, which confines it for an untrusted project", pkg)
			}
			return true
		})
	}
	if matches(pkg, pure) {
		inspectPure(pkg, f, imported, report)
	}
}

// inspectPure reports the constructs that are forbidden in pure packages but need no forbidden import.
func inspectPure(pkg string, f *ast.File, imported map[string]string, report func(string, ...any)) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report("%s is pure and starts a goroutine", pkg)
		case *ast.ChanType:
			report("%s is pure and has a channel", pkg)
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok {
				break
			}
			from := imported[x.Name]
			if strings.HasSuffix(from, "gat/x/backoff") && n.Sel.Name == "Sleep" {
				report("%s is pure and uses backoff.Sleep", pkg)
			}
			switch strings.TrimSuffix(from, "/v2") {
			case "time":
				if slices.Contains(clocks, n.Sel.Name) {
					report("%s is pure and uses time.%s", pkg, n.Sel.Name)
				}
			case "math/rand":
				if !slices.Contains(ownRand, n.Sel.Name) {
					report("%s is pure and uses %s.%s", pkg, from, n.Sel.Name)
				}
			}
		}
		return true
	})
}

// forbids reports whether the rule forbids an import. The name of a package of this module,
// for which own is true, is relative to the module's root.
func (r rule) forbids(name string, own bool) bool {
	if own {
		return matches(name, r.never) || (r.only != "" && !matches(name, anywhere) && !matches(name, r.only))
	}
	first, _, _ := strings.Cut(name, "/")
	return matches(name, r.never) || (r.never == "." && strings.Contains(first, "."))
}

// matches reports whether a package is in a list of a [rule].
func matches(pkg, list string) bool {
	return slices.ContainsFunc(strings.Fields(list), func(pattern string) bool {
		dir, tree := strings.CutSuffix(pattern, "/...")
		return pkg == dir || (tree && (dir == "." || strings.HasPrefix(pkg, dir+"/")))
	})
}
