package packages

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A condaArchive is an archive of a conda environment made by conda-pack. It works only on hosts of the
// platform on which it was made.
type condaArchive struct{ archive string }

func (s *condaArchive) label() string      { return filepath.Base(s.archive) }
func (s *condaArchive) programs() Programs { return AnyProgram }

// identify implements [source].
func (s *condaArchive) identify(w io.Writer) error {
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
func (s *condaArchive) prepare(w *preparation) error {
	here, err := parsePlatform(LocalPlatform())
	if err != nil || here.family != w.platform.family || here.machine != w.platform.machine {
		return hint.Errorf(fmt.Errorf("the environment was built for %v, but the site runs %v", here, w.platform),
			"use a lock file, which works on both: --packages uv.lock (see zorilla help packages)")
	}
	if w.planOnly {
		w.set.Bytes, err = sizeOf(s.archive)
		return err
	}
	w.add(s.archive, "environment.tar.gz")
	const tree = install.Tree
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"tar", "-xzf", "environment.tar.gz", "-C", tree}},
		install.Step{Argv: []string{"sh", "-c", condaUnpack, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}},
		pythonHookStep(tree))
	w.activateConda(tree)
	return nil
}
