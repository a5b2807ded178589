package packages

import (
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

// condaUnpack is the script that fixes the paths in the unpacked environment $1. The first line of conda-unpack
// usually names python, which many hosts have only as python3.
const condaUnpack = `PATH="$1/bin:$PATH"
script=$1/bin/conda-unpack
[ -f "$script" ] || exit 0
case $(head -n 1 "$script") in
*python*) exec "$(command -v python3 || echo python)" "$script" ;;
*) exec "$script" ;;
esac`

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
		install.Step{Argv: []string{"sh", "-c", condaUnpack, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}})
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
