package software

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
)

// Small files for projects. The locks have the package "tool".
const (
	testEnvironment = "dependencies: [python, tool, r-base]\n"
	testToolURL     = "https://example.org/c/linux-64/tool-1-0.conda"
	testExplicit    = "@EXPLICIT\n" + testToolURL + "\n"
	testCondaLock   = "version: 1\npackage:\n- {manager: conda, platform: linux-64, url: " + testToolURL + "}\n"
	testWorkspace   = "[workspace]\n[tasks]\ngo = 'tool'\n[environments]\ngpu = []\n"
	testPixiLock    = "version: 6\nenvironments: {default: {packages: {linux-64: [{conda: " + testToolURL + "}]}}, gpu: {}}\n"
)

// findIn calls [Find] for a command in a new project. The machine has the programs sh, hostname, tool and
// Rscript, and a pixi that does nothing.
func findIn(t *testing.T, files map[string]string, choice string, command ...string) (List, error) {
	t.Helper()
	if files["pixi.toml"] != "" {
		skip.UnlessShell(t) // Find runs pixi, which is a script here
	}
	root := t.TempDir()
	bin := t.TempDir()
	writeFiles(t, root, files)
	pixi := "pixi"
	if runtime.GOOS == "windows" {
		pixi += ".exe"
	}
	writeFiles(t, bin, map[string]string{"sh": "", "hostname": "", "tool": "", "Rscript": "", pixi: "#!/bin/sh\n"})
	env := map[string]string{"PATH": bin, "PIXI_EXE": filepath.Join(bin, pixi)}
	t.Setenv("PIXI_EXE", env["PIXI_EXE"]) // for conda.HasTool
	return Find(Options{
		Command: command,
		Dir:     root,
		Choice:  choice,
		Cache:   filepath.Join(bin, "cache"),
		Getenv:  func(name string) string { return env[name] },
	})
}

func TestFindCondaFiles(t *testing.T) {
	type files = map[string]string
	yml := files{"environment.yml": testEnvironment, "requirements.txt": "", "sim": "\x7fELF"}
	workspace := files{"pixi.toml": testWorkspace, "pixi.lock": testPixiLock, "job.sh": "if true; then pixi run -e gpu go; fi"}
	for name, c := range map[string]struct {
		files           files
		choice, command string
		want            []string // the labels of the layers; nil if Find must fail
	}{
		"Python":                        {yml, "", "python a.py", []string{"environment.yml"}},
		"program of a package":          {yml, "", "tool", []string{"environment.yml"}},
		"language of a package":         {yml, "", "Rscript a.R", []string{"environment.yml"}},
		"program that is not installed": {yml, "", "samtools", []string{"environment.yml"}},
		"system program":                {yml, "", "hostname", []string{}},
		"compiled program":              {yml, "", "./sim", []string{"environment.yml"}},
		"other language":                {yml, "", "perl a.pl", []string{"environment.yml"}},
		"file of another tool":          {files{"environment.yml": "region: eu"}, "", "samtools", []string{}},
		"broken file":                   {files{"environment.yml": "dependencies: ["}, "", "python a.py", nil},
		"broken file that is not used":  {files{"environment.yml": "dependencies: ["}, "", "hostname", []string{}},
		"lock beats environment.yml":    {files{"environment.yml": testEnvironment, "conda-lock.yml": testCondaLock}, "", "tool", []string{"conda-lock.yml"}},
		"explicit list":                 {files{"conda-linux-64.lock": testExplicit}, "", "tool", []string{"conda-linux-64.lock"}},
		"chosen explicit list":          {files{"spec.txt": testExplicit}, "spec.txt", "hostname", []string{"spec.txt"}},
		"chosen lock":                   {files{"gpu.yml": testCondaLock}, "gpu.yml", "hostname", []string{"gpu.yml"}},
		"pixi run":                      {workspace, "", "pixi run go", []string{"pixi.lock", "pixi"}},
		"pixi run in a script":          {workspace, "", "sh job.sh", []string{"pixi.lock (environment gpu)", "pixi"}},
		"pixi.lock without pixi":        {workspace, "", "python a.py", []string{"pixi.lock"}},
		"no lock yet":                   {files{"pixi.toml": testWorkspace}, "", "pixi run go", []string{"pixi.toml", "pixi"}},
		"no lock with --locked":         {files{"pixi.toml": testWorkspace}, "", "pixi run --locked go", nil},
		"unknown environment":           {workspace, "", "pixi run -e cpu go", nil},
		"unknown task":                  {files{"pixi.toml": testWorkspace, ".pixi/envs/default/conda-meta/history": ""}, "", "pixi run og", nil},
		"no workspace":                  {nil, "", "pixi run go", nil},
		"pixi exec":                     {nil, "", "pixi exec -s r-base Rscript a.R", nil},
	} {
		t.Run(name, func(t *testing.T) {
			list, err := findIn(t, c.files, c.choice, strings.Fields(c.command)...)
			if c.want == nil {
				golden.Check(t, "", err)
				return
			}
			var got []string
			for _, l := range list {
				got = append(got, l.From)
			}
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%s: got %q, %v; want %q", c.command, got, err, c.want)
			}
		})
	}
}

// A lock without the site's platform is an error that names the command which adds the platform.
func TestLockForOtherPlatform(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"pixi":       {"pixi.toml": testWorkspace, "pixi.lock": testPixiLock},
		"conda-lock": {"conda-lock.yml": testCondaLock},
		"explicit":   {"conda-linux-64.lock": testExplicit},
	} {
		t.Run(name, func(t *testing.T) {
			list, err := findIn(t, files, "", "tool")
			if err != nil {
				t.Fatal(err)
			}
			_, err = list[0].Plan(t.Context(), "manylinux_2_28_aarch64")
			golden.Check(t, "", err)
		})
	}
}

func TestEnvironmentFileWithToken(t *testing.T) {
	list, err := findIn(t, map[string]string{"environment.yml": "dependencies: ['https://example.org/t/s3cret/c::tool']"}, "", "tool")
	if err != nil {
		t.Fatal(err)
	}
	_, err = list[0].Plan(t.Context(), "manylinux_2_28_aarch64")
	if err == nil || !strings.Contains(err.Error(), "https://example.org/c::tool") || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v, want an error with the package and without the token", err)
	}
}

// A file that the pip section includes is a part of the environment's identity.
func TestEnvironmentFileIdentity(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"environment.yml": "dependencies: [{pip: [-r more.txt]}]", "more.txt": "six==1.16"})
	before := find(t, dir, "python a.py", nil).Name
	if err := os.WriteFile(filepath.Join(dir, "more.txt"), []byte("six==1.17"), 0o600); err != nil {
		t.Fatal(err)
	}
	if find(t, dir, "python a.py", nil).Name == before {
		t.Error("the layer has the same name after a change of the included file")
	}
}

// An explicit list without hashes may name an archive on this machine, which the user builds again.
func TestExplicitListIdentity(t *testing.T) {
	dir := t.TempDir()
	const archive = "noarch/tool-1-0.conda"
	writeFiles(t, dir, map[string]string{"conda-linux-64.lock": "@EXPLICIT\n./" + archive + "\n", archive: "old"})
	before := find(t, dir, "python a.py", nil).Name
	writeFiles(t, dir, map[string]string{archive: "rebuilt"})
	if find(t, dir, "python a.py", nil).Name == before {
		t.Error("the layer has the same name after a change of the archive")
	}
}

// A user without any conda tool runs Python with the packages of requirements.txt.
func TestRequirementsWithoutCondaTool(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"environment.yml": testEnvironment, "requirements.txt": "", ".python-version": "3.12"})
	for _, name := range []string{"PATH", "HOME", "MAMBA_EXE", "MAMBA_ROOT_PREFIX", "CONDA_EXE", "PIXI_EXE", "PIXI_HOME"} {
		t.Setenv(name, dir)
	}
	if conda.HasTool() {
		t.Skip("this machine has a system-wide conda")
	}
	if got := find(t, dir, "python a.py", nil).From; got != "requirements.txt" {
		t.Errorf("got the packages of %s, want those of requirements.txt", got)
	}
}

// A package from git needs --build. The error comes before any download, and has no password.
func TestEnvironmentFileWithGit(t *testing.T) {
	const text = "dependencies: [{pip: ['git+https://me:s3cret@example.org/own.git']}]"
	list, err := findIn(t, map[string]string{"environment.yml": text}, "environment.yml", "python")
	if err != nil {
		t.Fatal(err)
	}
	_, err = list[0].Plan(t.Context(), "manylinux_2_28_x86_64")
	if err == nil || !strings.Contains(err.Error(), "--build") || !strings.Contains(err.Error(), "own.git") || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v, want an error with the repository and --build, and without the password", err)
	}
}

// An archive from conda-pack is unpacked and activated, on hosts of this machine's platform only.
func TestCondaPack(t *testing.T) {
	t.Parallel()
	if !platform.Local().IsLinux() {
		t.Skip("needs Linux")
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"env/bin/conda-unpack": "#!/bin/sh\necho unpacked >\"${0%/*}/../state\"",
		"env/bin/show":         "#!/bin/sh\necho $(cat $CONDA_PREFIX/state) $CONDA_PREFIX",
	})
	sh(t, dir, "tar -C env -czf env.tar.gz bin; rm -r env")

	layer := find(t, dir, "show", func(o *Options) { o.Choice = "env.tar.gz" })
	checkOutput(t, layer, "unpacked TREE")
	checkPrepareError(t, layer, "manylinux_2_28_ppc64", "ppc64")
}
