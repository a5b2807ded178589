package packages

import (
	"cmp"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Languages whose packages are supported.
const (
	python     = "python"
	javascript = "javascript"
	either     = "any" // any language that the project uses, as for a shell or make
)

// starters are the programs that can start programs in any language.
var starters = []string{"sh", "bash", "zsh", "dash", "ksh", "fish", "make", "ninja", "just", "env", "time", "nice", "parallel", "xargs", "snakemake", "mpirun", "mpiexec", "srun"}

// pythonPrograms are the programs that come with Python packages or run Python.
var pythonPrograms = []string{"uv", "uvx", "poetry", "pipenv", "pdm", "hatch", "pytest", "py.test", "ipython", "jupyter", "torchrun", "accelerate", "ray", "dask", "papermill", "tox", "nox", "mypy", "ruff"}

// nodePrograms are the programs that run JavaScript.
var nodePrograms = []string{"node", "npm", "npx", "yarn", "pnpm", "tsx", "ts-node", "vitest", "jest"}

// languageOf returns the language whose packages a program may use, judging by its name. It returns "" if
// the program uses none.
func languageOf(program string) string {
	base := strings.TrimSuffix(strings.ToLower(filepath.Base(program)), ".exe")
	switch {
	case strings.HasPrefix(base, "python") || strings.HasPrefix(base, "pypy") || strings.HasSuffix(base, ".py") || slices.Contains(pythonPrograms, base):
		return python
	case slices.Contains(nodePrograms, base) || strings.HasSuffix(base, ".js") || strings.HasSuffix(base, ".mjs") || strings.HasSuffix(base, ".cjs") || strings.HasSuffix(base, ".ts"):
		return javascript
	case slices.Contains(starters, base) || strings.HasSuffix(base, ".sh"):
		return either
	}
	return ""
}

// language returns the language whose packages the command may use, or "" if it uses none.
func (o *Options) language() (language string) {
	for _, program := range o.allPrograms() {
		switch one := languageOf(program); {
		case one == python:
			return python
		case one == javascript, language == "":
			language = one
		}
	}
	if language != "" {
		return language
	}
	if dir := cmp.Or(o.activeEnvironment(), o.projectEnvironment()); dir != "" && o.runsFrom(dir) {
		return python
	}
	return ""
}

// runsFrom reports whether, on this machine, one of the command's programs is in the environment in dir.
func (o *Options) runsFrom(dir string) bool {
	return slices.ContainsFunc(o.allPrograms(), func(program string) bool {
		if filepath.Base(program) != program {
			program = absolute(o.Dir, program)
		}
		path, err := exec.LookPath(program)
		return err == nil && strings.HasPrefix(absolute(o.Dir, path), dir+string(filepath.Separator))
	})
}
