package packages

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A condaSource is an archive of a conda environment made by conda-pack. It is the only kind of built
// environment that is sent to sites, and works only on hosts of the same platform.
type condaSource struct{ archive string }

func (s *condaSource) label() string      { return filepath.Base(s.archive) }
func (s *condaSource) programs() Programs { return AnyProgram }

// conda returns the active conda environment if it should be sent, or nil. It is sent if the command runs
// a program from it, or if the user chose [Conda]. The base environment is active in every shell, so it is
// sent only if the user chose it.
func (o *Options) conda() (source, error) {
	prefix, named := o.Getenv("CONDA_PREFIX"), o.Choice == Conda
	switch {
	case prefix == "" && named:
		return nil, hint.Errorf(errors.New("--packages conda: no conda environment is active"), "run conda activate NAME first")
	case prefix == "" || !named && (o.Getenv("CONDA_DEFAULT_ENV") == "base" || isDir(filepath.Join(prefix, "condabin"))):
		return nil, nil
	case !named && !o.runsFrom(prefix):
		return nil, nil
	}
	return o.condaEnvironment(prefix), nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// identify implements [source].
func (s *condaSource) identify(w io.Writer) error {
	info, err := os.Stat(s.archive)
	if err == nil {
		fmt.Fprintf(w, "%s %d %d", s.archive, info.Size(), info.ModTime().UnixNano())
	}
	return err
}

// prepare implements [source].
func (s *condaSource) prepare(w *preparation) error {
	here, err := parsePlatform(LocalPlatform())
	if err != nil || here.family != w.platform.family || here.machine != w.platform.machine {
		return hint.Errorf(fmt.Errorf("the environment was built for %v, but the site runs %v", here, w.platform),
			"use a lock file, which works on both: --packages uv.lock (see zorilla help packages)")
	}
	if w.planOnly {
		return nil
	}
	w.add(s.archive, "environment.tar.gz")
	const tree = install.Tree
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"tar", "-xzf", "environment.tar.gz", "-C", tree}},
		// conda-unpack fixes the paths in the environment. Run it with the environment's own Python if
		// there is one.
		install.Step{Argv: []string{"sh", "-c", `[ ! -f "$1/bin/conda-unpack" ] || { PATH="$1/bin:$PATH"; "$(command -v python3 || echo python)" "$1/bin/conda-unpack"; }`, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}})
	w.compileBytecode(tree)
	w.activateConda(tree)
	return nil
}

// compileBytecode extends the recipe to compile the Python modules of the environment in the directory prefix.
// Workers cannot do that, because the environment is read-only.
func (w *preparation) compileBytecode(prefix string) {
	w.recipe.Steps = append(w.recipe.Steps, install.Step{
		Argv: []string{"sh", "-c", `"$1/bin/python" -m compileall -q -j 0 "$1"/lib/python3*/site-packages >/dev/null 2>&1 || :`, "sh", prefix},
		Env:  []string{"PYTHONHOME=", "PYTHONPATH="},
	})
}
