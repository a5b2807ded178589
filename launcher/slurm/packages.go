package slurm

import (
	"fmt"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// pythonPath matches the absolute path of a Python interpreter, or of the script that activates its
// environment.
var pythonPath = lazyregexp.New(`(?:^|[\s"'=!])(/[^\s"']*)/bin/(python|activate)`)

// Commands in a job script.
var (
	runsPython    = lazyregexp.New(`(?m)^[^#\n]*\bpython[\d.]*\s`)
	preparesShell = lazyregexp.New(`(?m)^[^#\n]*\b(module|ml|activate|conda|mamba|micromamba|uv|pixi)\s`)
)

// environmentOf returns the directory of a job's Python environment, or "" if there is none. It prefers
// the environment that the script names, then the first one on the PATH of sbatch, then the project's
// .venv.
func (q *Queue) environmentOf(script, path, root string) string {
	named := pythonPath.FindStringSubmatch(script)
	if named != nil && isEnvironment(named[1]) {
		return filepath.Clean(named[1])
	}
	sendsPackages := q.Spec.Packages != software.None && q.Spec.Image == ""
	namesPython := named != nil && named[2] == "python"
	if namesPython && q.remote() && sendsPackages {
		text := fmt.Sprintf("jobs use the Python in %s, so that Python and its packages must be installed on every host", named[1])
		q.warn("", hint.Add(text, "use a virtual environment, which zorilla sends to the hosts: python3 -m venv .venv"))
	}

	for _, bin := range append(filepath.SplitList(path), filepath.Join(root, ".venv", "bin")) {
		dir := filepath.Dir(filepath.Clean(bin))
		switch {
		case !filepath.IsAbs(dir) || !isEnvironment(dir): // the entry is not in an environment
		case !envdir.IsCondaBase(dir):
			return dir
		case filepath.Base(bin) == "bin" && runsPython.MatchString(script) && !preparesShell.MatchString(script):
			return dir // conda's base environment is on the PATH of every shell, so the script must use it
		}
	}
	return ""
}

func isEnvironment(dir string) bool { return exists(dir, "pyvenv.cfg") || exists(dir, "conda-meta") }

// remote reports whether jobs may run on another machine.
func (q *Queue) remote() bool { return q.session.Remote || q.Spec.WantsGuests() }
