package software

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/julia"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/renv"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// interpreterProject creates a home directory with a project, programs that only print their version, and a
// default environment of Julia. It returns options for a command in the project.
func interpreterProject(t *testing.T, files map[string]string, command string) Options {
	t.Helper()
	skip.UnlessShell(t)
	home := t.TempDir()
	all := map[string]string{
		"bin/julia":                               "#!/bin/sh\necho julia version 1.12.5\n",
		"bin/Rscript":                             "#!/bin/sh\necho 'Rscript (R) version 4.4.1 (2024-06-14)'\n",
		".julia/environments/v1.12/Project.toml":  "[deps]\nTool = 'uuid'\n",
		".julia/environments/v1.12/Manifest.toml": "[[Tool]]\ngit-tree-sha1 = 'aa'\n",
		"project/README":                          "",
	}
	maps.Copy(all, files)
	writeFiles(t, home, all)
	t.Setenv("PATH", filepath.Join(home, "bin"))
	o := Options{Dir: filepath.Join(home, "project"), Cache: filepath.Join(home, "cache")}
	o.Getenv = func(name string) string { return map[string]string{"HOME": home}[name] }
	o.Command = strings.Fields(command)
	if strings.Contains(command, ";") {
		o.Command = []string{"sh", "-c", command}
	}
	return o
}

// sourcesOf names the layers by their Julia environments, or else by their labels. Conda specs follow a plus.
func sourcesOf(list List) (names []string) {
	for _, l := range list {
		switch s := l.source.(type) {
		case *julia.Source:
			names = append(names, "julia")
			for _, e := range s.Environments() {
				names = append(names, filepath.Base(e.Dir()))
			}
		case *renv.Source:
			names = append(names, strings.NewReplacer(".lock", "", " with ", "+", ", ", "+").Replace(s.Label()))
		case *conda.List:
			names = append(names, "+"+strings.Join(s.Specs, "+"))
		default:
			names = append(names, l.From)
		}
	}
	return names
}

func TestFindInterpreters(t *testing.T) {
	type files = map[string]string
	renv := files{"project/renv.lock": "{}"}
	julia := func(script string) files { return files{"project/Project.toml": "", "project/x.jl": script} }
	for name, c := range map[string]struct {
		files         files
		command, with string
		want          string
	}{
		"R":                          {renv, "Rscript x.R", "", "renv"},
		"R behind a wrapper":         {renv, "bash job.sh; srun R -f x.R", "", "renv"},
		"R in a subdirectory":        {files{"project/sub/renv.lock": "{}"}, "sh job.sh; cd sub; Rscript x.R", "", "renv"},
		"R is not called":            {renv, "echo R", "", ""},
		"unknown program may call R": {renv, "make", "", "renv"},
		"script calls R":             {files{"project/renv.lock": "{}", "project/job.sh": "if true; then Rscript x.R; fi"}, "/bin/sh job.sh", "", "renv"},
		"shell does not call R":      {renv, "/bin/hostname; /bin/echo hello", "", ""},
		"R without a lock file":      {nil, "Rscript x.R", "", ""},
		"R takes its own specs":      {renv, "Rscript x.R", "r-zoo jq", "+jq renv+r-zoo"},
		"R and Python":               {files{"project/renv.lock": "{}", "project/requirements.txt": "", "project/.python-version": "3.12"}, "sh job.sh; Rscript x.R; python3 x.py", "", "renv requirements.txt"},
		"project":                    {julia(""), "julia --project x.jl", "", "julia project"},
		"path of the project":        {julia(""), "julia --project=../project x.jl", "", "julia project"},
		"default environment":        {julia(""), "julia x.jl", "", "julia v1.12"},
		"package from the default":   {julia("using Tool"), "julia --project=. x.jl", "", "julia project v1.12"},
		"included file imports":      {files{"project/Project.toml": "", "project/x.jl": `include("src/a.jl")`, "project/src/a.jl": `include("a.jl"); using Tool`}, "julia --project x.jl", "", "julia project v1.12"},
		"shared environment":         {files{".julia/environments/tools/Project.toml": "", "project/x.jl": `Pkg.activate("tools"; shared=true)`}, "julia x.jl", "", "julia tools v1.12"},
		"program activates":          {julia("Pkg.activate(@__DIR__)"), "julia x.jl", "", "julia project v1.12"},
		"shell may set the project":  {julia(""), "bash job.sh; julia x.jl", "", "julia project v1.12"},
		"script prints the version":  {julia(""), "bash job.sh; julia --version; julia --project x.jl", "", "julia project"},
		"Julia takes its own spec":   {julia(""), "julia --project x.jl", "julia=1.10", "julia project"},
	} {
		t.Run(name, func(t *testing.T) {
			o := interpreterProject(t, c.files, c.command)
			o.With = strings.Fields(c.with)
			list, err := Find(o)
			if got := strings.Join(sourcesOf(list), " "); err != nil || got != c.want {
				t.Errorf("%s: got %q, %v; want %q", c.command, got, err, c.want)
			}
		})
	}
}

func TestRenvInPlace(t *testing.T) {
	o := interpreterProject(t, map[string]string{
		"project/renv.lock":                           "{}",
		"project/renv/library/R-4.4/pc/a/DESCRIPTION": "Package: a\n",
	}, "Rscript x.R")
	o.Sites = []Site{{Name: "local", Local: true}}
	list, err := Find(o)
	if err != nil || len(list) != 1 || !list[0].InPlace() {
		t.Fatalf("got %v, %v; want one layer in place", list, err)
	}
	want := []wire.Link{{Path: "renv/library", Target: filepath.Join(o.Dir, "renv", "library")}}
	if diff := cmp.Diff(want, list[0].Links); diff != "" {
		t.Errorf("links (-want +got):\n%s", diff)
	}
}

func TestJuliaIdentity(t *testing.T) {
	o := interpreterProject(t, map[string]string{
		"project/Project.toml":  "[deps]\nIn = '1'\nOut = '2'\n",
		"project/Manifest.toml": "[[In]]\npath = 'In'\n[[Out]]\npath = '../Out'\n",
		"project/In/a.jl":       "",
		"Out/a.jl":              "",
		"Out/.env":              "",
	}, "julia --project x.jl")
	name := func() wire.Digest {
		list, err := Find(o)
		if err != nil {
			t.Fatal(err)
		}
		return list[0].Name
	}
	// A package inside the project is sent with the project, and secrets are not sent.
	for file, changes := range map[string]bool{"In/a.jl": false, "../Out/.env": false, "../Out/a.jl": true} {
		before := name()
		if err := os.WriteFile(filepath.Join(o.Dir, file), []byte("edited"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := name() != before; got != changes {
			t.Errorf("editing %s changes the layer: got %v, want %v", file, got, changes)
		}
	}
}
