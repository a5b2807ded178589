package gat_test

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

// house says which packages there may be and what each may import of ours. A
// name ending in "/..." means a package and all below it; the first line that
// matches a package counts. Tests may import what they like.
var house = []struct{ pkg, imports string }{
	{"gat", ""},
	{"gat/iaas", ""},
	{"gat/lazyregexp", ""},
	{"gat/gatmem", "gat"},
	{"gat/gattest", "gat gat/iaas"},

	{"backends/all", "gat backends/..."},
	{"backends/batch", "gat"},
	{"backends/batch/batchtest", "gat gat/gattest backends/batch"},
	{"backends/testbed/queuetest", "gat gat/gattest backends/testbed"},
	{"backends/testbed/gatekeeper", "backends/testbed"},
	{"backends/testbed", "gat backends/testbed/router"},
	{"backends/testbed/...", "gat"},
	{"backends/ec2", "gat gat/iaas backends/program"},
	{"backends/ec2/pricetable", "gat/iaas backends/ec2"},
	{"backends/ec2/sdk", "gat gat/iaas backends/ec2"},
	{"backends/ec2/ec2test", "backends/testbed/..."},
	{"backends/shell", "gat"},
	{"backends/ssh/sshconfig", ""},
	{"backends/ssh", "gat backends/shell backends/ssh/sshconfig"},
	{"backends/openssh", "gat backends/shell"},
	{"backends/program", "gat backends/local backends/shell gat/iaas"},
	{"backends/gram/gsi", "gat"},
	{"backends/gram", "gat backends/batch backends/gram/gsi backends/sge backends/slurm"},
	{"backends/...", "gat backends/batch"},

	{"overlay", ""},
	{"overlay/wire", ""},
	{"overlay/gossip", "overlay/wire"},
	{"overlay/gossip/gossipsim", "overlay/wire overlay/gossip overlay/sim"},
	{"overlay/vivaldi", "overlay/wire"},
	{"overlay/vivaldi/trial", "overlay/wire overlay/vivaldi"},
	{"overlay/hub", "overlay/wire"},
	{"overlay/detect", "overlay/wire"},
	{"overlay/flood", "overlay/wire overlay/vivaldi"},
	{"overlay/member", "overlay/wire overlay/gossip overlay/vivaldi overlay/hub overlay/detect overlay/flood"},
	{"overlay/sim", ""},
	{"overlay/hostile", "overlay/wire overlay/ca overlay/transport"},
	{"overlay/ca", "overlay/wire"},
	{"overlay/transport/memnet", ""},
	{"overlay/transport/mux", ""},
	{"overlay/transport/throttle", ""},
	{"overlay/transport/hostnet", "overlay/transport"},
	{"overlay/transport", "overlay/wire overlay/hub overlay/ca overlay/transport/mux overlay/transport/throttle"},

	{"pilot/sim/swarmsim", "overlay/wire staging/swarm"},
	{"staging/compress", "overlay/wire"},
	{"staging/peers", "overlay/wire overlay/transport/throttle staging staging/compress staging/swarm"},
	{"staging/swarm", "overlay/wire"},
	{"staging/disk", ""},
	{"staging/digests", "overlay/wire staging/disk"},
	{"staging/store", "overlay/wire staging/disk pilot/scratch"},
	{"staging/glob", "overlay/wire"},
	{"staging/versions", "overlay/wire staging staging/disk pilot/scratch"},
	{"staging/watch", "overlay/wire staging staging/disk staging/glob staging/versions"},
	{"staging/spool", "overlay/wire staging staging/disk"},
	{"staging", "overlay/wire staging/digests staging/disk staging/glob staging/compress staging/store pilot/scratch"},

	{"pilot/sweep", "overlay/wire"},
	{"pilot/job", "overlay/wire overlay/flood overlay/vivaldi pilot/sweep"},
	{"pilot/pool", "overlay/wire"},
	{"pilot/core", "overlay/wire overlay/member overlay/flood pilot/job pilot/pool pilot/sweep staging/swarm"},
	{"pilot/jel", ""},
	{"pilot/jelserver", "overlay/wire pilot/pool"},
	{"pilot/policy", ""},
	{"pilot/scratch", ""},
	{"pilot/worker/...", "staging/disk overlay/wire pilot/scratch pilot/worker/..."},
	{"pilot/sim", "overlay/sim overlay/wire overlay/member overlay/vivaldi overlay/gossip overlay/hub overlay/detect overlay/flood pilot/core pilot/job pilot/pool pilot/sweep staging/swarm"},
	{"pilot/packages", "pilot/scratch"},
	{"pilot/access", "overlay/wire"},
	{"pilot/samepath", "pilot/scratch"},
	{"pilot/share", "overlay/wire pilot/access"},
	{"pilot/rsh", "overlay/wire pilot/access pilot/samepath"},
	{"pilot/mpi", "overlay/wire pilot/access pilot/agent pilot/roster pilot/rsh pilot/worker"},
	{"pilot/batchjob/getopt", ""},
	{"pilot/batchjob", "pilot/samepath pilot/mpi pilot/roster overlay/wire pilot/batchjob/getopt pilot/worker/login"},
	{"pilot/replica", "staging/disk overlay/wire overlay/transport staging staging/glob staging/versions staging/watch pilot/worker"},
	{"pilot/clock", ""},
	{"pilot/others", "pilot/clock pilot/worker"},
	{"pilot/grow", "overlay/wire"},
	{"pilot/bootrecord", "overlay/wire pilot/policy pilot/worker"},
	{"pilot/sessiondir", "overlay/wire staging/store pilot/clock pilot/scratch pilot/sweep pilot/worker"},
	{"pilot/network/...", "overlay/wire overlay/transport pilot/roster pilot/network/..."},
	{"pilot/roster", "overlay/wire overlay/transport pilot/core pilot/job"},
	{"pilot/agent", "pilot/roster staging/peers overlay/wire overlay/ca overlay/transport staging pilot/clock pilot/core"},
	{"pilot/channel", ""},
	{"pilot/executor", "staging/disk pilot/channel pilot/jelserver pilot/pool pilot/roster pilot/network staging/watch pilot/replica staging/peers overlay/wire staging staging/store staging/spool pilot/agent pilot/bootrecord pilot/core pilot/scratch pilot/sessiondir pilot/sweep pilot/worker/... pilot/packages pilot/batchjob overlay/transport pilot/access pilot/mpi pilot/samepath pilot/share"},
	{"pilot/export", "overlay/wire staging staging/peers"},
	{"pilot/keeper", "overlay/wire overlay/transport staging staging/spool pilot/agent pilot/core pilot/scratch pilot/sessiondir pilot/worker"},
	{"pilot/stock", "overlay/wire overlay/transport staging pilot/agent pilot/core pilot/packages pilot/scratch pilot/worker"},
	{"pilot", "pilot/stock pilot/mpi pilot/rsh pilot/samepath pilot/network pilot/keeper pilot/replica pilot/export pilot/agent pilot/bootrecord pilot/clock pilot/executor pilot/grow pilot/sessiondir overlay/wire overlay/ca overlay/transport/... staging staging/spool staging/store pilot/core pilot/job pilot/pool pilot/jelserver pilot/policy pilot/scratch pilot/worker/... pilot/packages pilot/others pilot/batchjob"},

	{"launcher/ownership", ""},
	{"launcher/packages", "launcher/words pilot/packages pilot/scratch"},
	{"launcher/bundle/release", "launcher/bundle pilot/scratch"},
	{"launcher/bundle/...", "launcher/ownership"},
	{"launcher/queue", "gat overlay/wire"},
	{"launcher/launchertest/...", "gat backends/... overlay/... pilot/... launcher/..."},
	{"launcher/burst/...", "gat/iaas launcher/burst"},
	{"launcher/cloud/guest", "gat launcher/burst launcher/host"},
	{"launcher/cloud", "gat gat/iaas overlay/flood overlay/wire pilot/bootrecord pilot/clock pilot/core pilot/scratch launcher/bundle launcher/burst launcher/cloud/guest launcher/runs launcher/sites launcher/words"},
	{"launcher/start", "gat"},
	{"launcher/machine", ""},
	{"launcher/words", ""},
	{"launcher/jobscript", "gat overlay/wire pilot/batchjob/getopt launcher/words"},
	{"launcher/command", "launcher/words"},
	{"launcher/results", "staging/disk overlay/wire pilot/scratch pilot/sweep launcher/tasks"},
	{"launcher/inplace", "staging staging/disk staging/glob launcher/project launcher/words"},
	{"launcher/live", "overlay/wire staging/... pilot/replica pilot/scratch"},
	{"launcher/checkpoints", "overlay/wire staging/... pilot/replica pilot/scratch pilot/worker launcher/runs launcher/words"},
	{"launcher/gateway", "overlay/wire pilot/access pilot/core pilot/job pilot/share launcher/runs"},
	{"launcher/onend", ""},
	{"launcher/survey", ""},
	{"launcher/tasks", "pilot/sweep launcher/words"},
	{"launcher/project", "overlay/wire staging staging/glob launcher/words"},
	{"launcher/sites", "launcher/jobscript gat overlay/flood overlay/wire pilot/policy launcher/ownership launcher/words gat/iaas"},
	{"launcher/runs", "staging/disk gat overlay/wire pilot/core pilot/job pilot/scratch launcher/machine launcher/sites launcher/tasks launcher/words"},
	{"launcher/receipt", "gat launcher/runs launcher/words gat/iaas"},
	{"launcher/host", "gat overlay/wire pilot/bootrecord pilot/policy pilot/sessiondir"},
	{"launcher/denial", "gat pilot/bootrecord pilot/policy launcher/command"},
	{"launcher/dequeue", "gat launcher/runs launcher/words"},
	{"launcher/hubcall", "overlay/transport overlay/wire"},
	{"launcher/resume", "staging/disk overlay/wire pilot/agent pilot/core pilot/job launcher/runs"},
	{"launcher/install", "overlay/wire launcher/bundle launcher/denial launcher/host launcher/runs launcher/sites launcher/survey"},
	{"launcher/provision", "launcher/install launcher/dequeue launcher/hubcall launcher/resume launcher/denial gat overlay/... pilot/... launcher/bundle launcher/command launcher/host launcher/queue launcher/runs launcher/sites launcher/start launcher/survey launcher/words launcher/burst launcher/cloud/..."},
	{"launcher/supply", "overlay/flood overlay/wire pilot/core pilot/job launcher/sites launcher/words launcher/burst"},
	{"launcher/plan", "gat overlay/wire pilot/... launcher/host launcher/provision launcher/sites launcher/start launcher/survey launcher/words launcher/jobscript launcher/cloud/..."},
	{"launcher/cleanup", "staging staging/disk pilot/sessiondir pilot/worker launcher/dequeue launcher/resume gat overlay/wire pilot/scratch launcher/host launcher/machine launcher/runs launcher/sites launcher/words gat/iaas launcher/cloud"},
	{"launcher/check", "gat overlay/wire pilot/scratch launcher launcher/plan launcher/provision launcher/host launcher/runs launcher/sites launcher/words launcher/cloud"},
	{"launcher/spread", "overlay/wire overlay/transport pilot/agent pilot/core launcher/packages launcher/runs launcher/sites staging/peers"},
	{"launcher/session", "launcher/resume gat overlay/... pilot/... launcher/bundle launcher/cloud launcher/machine launcher/provision launcher/runs launcher/sites launcher/spread launcher/supply launcher/survey"},
	{"launcher/slurm/record", "pilot/scratch launcher/runs"},
	{"launcher/slurm/commands", "staging/disk launcher/command launcher/jobscript launcher/runs launcher/slurm/... pilot/batchjob/..."},
	{"launcher/slurm", "staging/disk pilot/scratch gat launcher/... overlay/wire pilot/access pilot/batchjob pilot/rsh"},
	{"launcher/python", "overlay/wire pilot/agent pilot/channel pilot/scratch staging launcher launcher/project launcher/runs"},
	{"launcher/daemon", "staging/disk launcher launcher/packages launcher/runs launcher/sites"},
	{"launcher/home", "overlay/... staging/... pilot/... launcher/checkpoints launcher/host launcher/live launcher/runs launcher/session launcher/sites launcher/tasks launcher/words"},
	{"launcher", "launcher/install launcher/resume launcher/gateway gat launcher/home launcher/session launcher/spread overlay/... staging/... pilot/... launcher/bundle launcher/command launcher/checkpoints launcher/host launcher/live launcher/inplace launcher/machine launcher/onend launcher/packages launcher/plan launcher/project launcher/provision launcher/receipt launcher/results launcher/runs launcher/sites launcher/supply launcher/tasks launcher/survey launcher/words launcher/jobscript gat/iaas launcher/cloud"},

	{"cmd/zorilla/terminal/terminaltest", ""},
	{"cmd/zorilla/terminal", "launcher/runs launcher/tasks launcher/words staging/spool"},
	{"cmd/zorilla/help", "cmd/zorilla/terminal launcher/words"},
	{"cmd/zorilla", "cmd/zorilla/help cmd/zorilla/terminal gat backends/all backends/program launcher/... pilot/... staging/... overlay/... gat/iaas"},
	{"cmd/zorilla-backend-ec2", "gat/iaas backends/ec2/... backends/program"},
	{"cmd/zorilla-pilot", "pilot"},
	{"cmd/zorilla-sim", "examples/paper overlay/sim overlay/vivaldi/trial overlay/gossip/gossipsim pilot/sim pilot/sim/swarmsim launcher/words launcher/burst/burstsim"},
	{"examples/paper", "examples/... overlay/wire pilot/sim"},
	{"examples/...", "examples/... pilot/jel"},
}

// anywhere is what every package may import.
const anywhere = "gat/lazyregexp"

// pure are the packages that only decide.
var pure = []string{
	"overlay/wire", "overlay/gossip", "overlay/vivaldi", "overlay/vivaldi/trial", "overlay/hub", "overlay/detect", "overlay/flood", "overlay/member", "overlay/sim",
	"pilot/sweep", "pilot/job", "pilot/pool", "pilot/core", "pilot/grow", "staging/swarm",
	"launcher/jobscript", "launcher/queue", "launcher/tasks", "launcher/burst", "launcher/burst/burstsim",
}

// outside says what else is forbidden where, by the beginning of the import path.
var outside = []struct {
	pkgs, imports []string
	reason        string
}{
	{pure, []string{"net", "os", "os/exec", "sync", "net/http", "log", "syscall", "golang.org/x/sys", "crypto/tls"},
		"pure packages have no I/O, locks or log"},
	{[]string{"gat", "gat/gatmem", "gat/gattest", "pilot/jel"}, []string{"."},
		"it imports the standard library only"},
	{[]string{"pilot/...", "overlay/...", "staging/..."}, []string{"github.com/pkg/sftp", "golang.org/x/crypto/ssh", "github.com/aws", "github.com/urfave/cli"},
		"it is part of the pilot"},
	{[]string{"gat/...", "backends/...", "overlay", "overlay/gossip", "overlay/vivaldi", "overlay/hub", "overlay/detect", "overlay/flood", "overlay/sim",
		"overlay/ca", "overlay/transport/...", "staging/...", "pilot/...", "launcher/...", "cmd/...", "examples/..."}, []string{"github.com/fxamacker/cbor"},
		"only overlay/wire knows the encoding"},
	{[]string{"launcher/...", "gat/...", "backends/..."}, []string{"github.com/urfave/cli"},
		"only commands have a command line"},
}

// removers are the packages that may remove directories with what is in them by their own
// means. Programs mount things in their directories.
var removers = []string{"pilot/scratch", "backends/testbed/...", "backends/batch/batchtest"}

// clocks are what pure packages may not use of package time.
var clocks = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// ownRand is what they may use of package math/rand: generators of their own.
var ownRand = []string{"New", "NewPCG", "NewChaCha8", "NewSource", "NewZipf", "Rand", "Source", "PCG", "ChaCha8", "Zipf"}

func TestImports(t *testing.T) {
	t.Parallel()
	for _, wrong := range inspect(t, os.DirFS("..")) {
		t.Error(wrong)
	}
}

// Scripts remove directories in one way, too.
func TestScriptsRemove(t *testing.T) {
	t.Parallel()
	root := os.DirFS("..")
	recursive := regexp.MustCompile(`\brm -[a-zA-Z]*[rR]`)
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".sh" && path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") ||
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

// The inspection itself must see what is wrong.
func TestImportsSeesMistakes(t *testing.T) {
	t.Parallel()
	tree := fstest.MapFS{
		"go.mod":                    {Data: []byte("module example.org/m\n")},
		"gat/a.go":                  {Data: []byte("package gat\nimport _ \"golang.org/x/sys/unix\"\n")},
		"gat/b.go":                  {Data: []byte("package gat\nimport \"os\"\nfunc f(r *os.Root) { r.RemoveAll(\"x\") }\n")},
		"gat/a_test.go":             {Data: []byte("package gat\nimport _ \"example.org/m/backends/ssh\"\n")},
		"backends/ssh/a.go":         {Data: []byte("package ssh\nimport _ \"example.org/m/pilot\"\n")},
		"pilot/core/a.go":           {Data: []byte("package core\nimport (\"time\"; _ \"log/slog\")\nfunc f() { go f(); _ = time.Now }\n")},
		"pilot/pool/a.go":           {Data: []byte("package pool\nimport r \"math/rand/v2\"\nvar x = r.New(nil)\nvar y = r.IntN(3)\n")},
		"overlay/flood/a.go":        {Data: []byte("package flood\nimport _ \"github.com/fxamacker/cbor/v2\"\nvar c chan int\n")},
		"pilot/a.go":                {Data: []byte("package pilot\nimport _ \"github.com/pkg/sftp\"\n")},
		"launcher/types/a.go":       {Data: []byte("package types\n")},
		"internal/a.go":             {Data: []byte("package internal\n")},
		"launcher/a.go":             {Data: []byte("package launcher\nimport _ \"example.org/m/backends/all\"\n")},
		"launcher/testdata/x/a.go":  {Data: []byte("package nothing\nimport _ \"example.org/m/backends/all\"\n")},
		"cmd/zorilla/a.go":          {Data: []byte("package main\nimport _ \"example.org/m/backends/all\"\n")},
		"pilot/worker/runtime/a.go": {Data: []byte("package runtime\nimport \"time\"\nvar _ = time.Now\n")},
	}
	want := []string{
		"backends/ssh must not import pilot",
		"gat calls RemoveAll, which empties what is mounted in a directory: use pilot/scratch",
		"gat must not import golang.org/x/sys/unix: it imports the standard library only",
		"internal is no room of the house: the table says what packages there are",
		"launcher must not import backends/all",
		"launcher/types is no room of the house: the table says what packages there are",
		"launcher/types: a package named types says nothing",
		"overlay/flood is pure and has a channel",
		"overlay/flood must not import github.com/fxamacker/cbor/v2: only overlay/wire knows the encoding",
		"pilot must not import github.com/pkg/sftp: it is part of the pilot",
		"pilot/core is pure and starts a goroutine",
		"pilot/core is pure and uses time.Now",
		"pilot/core must not import log/slog: pure packages have no I/O, locks or log",
		"pilot/pool is pure and uses math/rand/v2.IntN",
	}
	if diff := cmp.Diff(want, inspect(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// inspect returns what is wrong with the packages of a module, sorted.
func inspect(t *testing.T, root fs.FS) []string {
	t.Helper()
	mod, err := fs.ReadFile(root, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := bufio.NewReader(bytes.NewReader(mod)).ReadLine()
	module := strings.TrimPrefix(string(line), "module ")
	found := make(map[string]bool)
	say := func(format string, args ...any) { found[fmt.Sprintf(format, args...)] = true }

	eachFile(t, root, func(pkg string, _ []byte, f *ast.File) { inspectFile(pkg, module, f, say) })
	if len(found) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(found))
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

func inspectFile(pkg, module string, f *ast.File, say func(string, ...any)) {
	if slices.Contains([]string{"util", "utils", "common", "helper", "helpers", "types", "manager", "base", "misc"}, path.Base(pkg)) {
		say("%s: a package named %s says nothing", pkg, path.Base(pkg))
	}
	room := slices.IndexFunc(house, func(r struct{ pkg, imports string }) bool { return within(pkg, r.pkg) })
	if room < 0 {
		say("%s is no room of the house: the table says what packages there are", pkg)
		return
	}
	imported := make(map[string]string) // by the name used in the file
	for _, spec := range f.Imports {
		name, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // the compiler's business
		}
		local := path.Base(name)
		if local == "v2" {
			local = path.Base(path.Dir(name))
		}
		if spec.Name != nil {
			local = spec.Name.Name
		}
		imported[local] = name
		if own, ok := strings.CutPrefix(name, module+"/"); ok {
			if !slices.ContainsFunc(strings.Fields(house[room].imports+" "+anywhere), func(p string) bool { return within(own, p) }) {
				say("%s must not import %s", pkg, own)
			}
			continue
		}
		for _, rule := range outside {
			if slices.ContainsFunc(rule.pkgs, func(p string) bool { return within(pkg, p) }) &&
				slices.ContainsFunc(rule.imports, func(deny string) bool { return denied(name, deny) }) {
				say("%s must not import %s: %s", pkg, name, rule.reason)
			}
		}
	}
	if !slices.ContainsFunc(removers, func(r string) bool { return within(pkg, r) }) {
		ast.Inspect(f, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "RemoveAll" {
				say("%s calls RemoveAll, which empties what is mounted in a directory: use pilot/scratch", pkg)
			}
			return true
		})
	}
	if slices.Contains(pure, pkg) {
		inspectPure(pkg, f, imported, say)
	}
}

// inspectPure looks for what pure packages must not do though they need no
// special import for it.
func inspectPure(pkg string, f *ast.File, imported map[string]string, say func(string, ...any)) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			say("%s is pure and starts a goroutine", pkg)
		case *ast.ChanType:
			say("%s is pure and has a channel", pkg)
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok {
				break
			}
			from := imported[x.Name]
			switch strings.TrimSuffix(from, "/v2") {
			case "time":
				if slices.Contains(clocks, n.Sel.Name) {
					say("%s is pure and uses time.%s", pkg, n.Sel.Name)
				}
			case "math/rand":
				if !slices.Contains(ownRand, n.Sel.Name) {
					say("%s is pure and uses %s.%s", pkg, from, n.Sel.Name)
				}
			}
		}
		return true
	})
}

// within reports whether a package matches a line of a table.
func within(pkg, pattern string) bool {
	if dir, ok := strings.CutSuffix(pattern, "/..."); ok {
		return pkg == dir || strings.HasPrefix(pkg, dir+"/")
	}
	return pkg == pattern
}

// denied reports whether an import is forbidden by a line of a table; "."
// means everything outside the standard library.
func denied(name, deny string) bool {
	if deny == "." {
		return strings.Contains(strings.Split(name, "/")[0], ".")
	}
	// "net" does not forbid net/netip, which does no I/O.
	return name == deny || strings.HasPrefix(name, deny+"/") && deny != "net"
}
