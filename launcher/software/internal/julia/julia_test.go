package julia

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseCall(t *testing.T) {
	for line, want := range map[string]Call{
		"x.jl --project=a":                         {Script: "x.jl"},
		"--project x.jl":                           {Project: "@.", Script: "x.jl"},
		"+1.10 -t 4 --project=env x.jl":            {Channel: "+1.10", Project: "env", Script: "x.jl"},
		"--startup-file=no -O3 -e using --project": {Project: "@.", NoStartup: true},
		"--version":                                {NoProgram: true},
	} {
		if got := ParseCall(strings.Fields(line)); got != want {
			t.Errorf("%s: got %+v, want %+v", line, got, want)
		}
	}
}

func TestCode(t *testing.T) {
	const code = "using A, B.Inner\nimport C: f\nPkg.activate(\"env\"); Pkg.activate(@__DIR__)\n@quickactivate\ndeactivate(x)\n"
	if diff := cmp.Diff([]string{"A", "B", "C"}, Imports(code)); diff != "" {
		t.Errorf("imports (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"env", "", ""}, Activations(code)); diff != "" {
		t.Errorf("activations (-want +got):\n%s", diff)
	}
}

func TestParseCallAfterExpansion(t *testing.T) {
	if got := ParseCall([]string{"", "-v"}); got.NoProgram {
		t.Errorf("got %+v, but -v may be an option of the script", got)
	}
}

func TestActivations(t *testing.T) {
	for argument, want := range map[string]struct {
		name     string
		computed bool
	}{
		`joinpath(@__DIR__, "..", "env")`: {name: "../env"},
		`"tools"; shared=true`:            {name: "@tools"},
		`@__DIR__`:                        {},
		`ARGS[1]`:                         {computed: true},
		`joinpath(root, "env")`:           {computed: true},
	} {
		code := "Pkg.activate(" + argument + ")"
		if got := Activations(code); got[0] != want.name || ComputesActivation(code) != want.computed {
			t.Errorf("%s: got %q, %v; want %+v", code, got, ComputesActivation(code), want)
		}
	}
}

func TestDepotPath(t *testing.T) {
	p := Package{Name: "Leaf", UUID: "00000000-0000-4000-8000-000000000001", Tree: "a951d0ca9540ac9ae75ed4bdfc76b7d854977c75"}
	if got, want := p.DepotPath(), "packages/Leaf/BpFNi"; got != want { // from Base.version_slug
		t.Errorf("got %s, want %s", got, want)
	}
}

const manifest = `manifest_format = "2.0"
[[deps.App]]
deps = ["Dev", "Git"]
git-tree-sha1 = "aa"
[[deps.Dev]]
path = "../Dev"
[[deps.Git]]
git-tree-sha1 = "bb"
repo-url = "https://me:secret@example.org/Git.jl"
[[deps.Unused]]
git-tree-sha1 = "cc"
`

// openWorkspaceMember returns the environment of a project that uses the manifest of its workspace.
func openWorkspaceMember(t *testing.T) (e *Environment, dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "top", "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"top/Project.toml":        "[workspace]\nprojects = ['member']\n",
		"top/Manifest-v1.12.toml": manifest,
		"top/Manifest.toml":       "",
		"top/member/Project.toml": "[deps]\nApp = 'uuid'\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	e, err := Open(filepath.Join(dir, "top", "member", "Project.toml"), "1.12.5", os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	return e, dir
}

func TestPackages(t *testing.T) {
	e, dir := openWorkspaceMember(t)
	want := []Package{
		{Name: "App", Tree: "aa", deps: []string{"Dev", "Git"}},
		{Name: "Dev", Path: filepath.Join(dir, "Dev")},
		{Name: "Git", Tree: "bb"},
	}
	if diff := cmp.Diff(want, e.Packages(), cmp.AllowUnexported(Package{})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	rest := e.Without(func(p Package) bool { return p.Path != "" })
	if diff := cmp.Diff([]string{"Git"}, rest.Deps()); diff != "" {
		t.Errorf("without developed packages (-want +got):\n%s", diff)
	}
}

func TestFiles(t *testing.T) {
	e, _ := openWorkspaceMember(t)
	files, err := e.Files(func(path string) string { return "moved/" + filepath.Base(path) })
	if err != nil {
		t.Fatal(err)
	}
	got := string(files[ManifestName])
	if !strings.Contains(got, "'moved/Dev'") || !strings.Contains(got, "'https://example.org/Git.jl'") {
		t.Errorf("the manifest lacks the new path, or has credentials:\n%s", got)
	}
}
