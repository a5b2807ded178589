package condaenv

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// An archive is the path of an environment that conda-pack has packed. It works only on hosts of this machine's
// platform.
type archive string

func (a archive) Label() string { return filepath.Base(string(a)) }

func (a archive) Programs() source.Programs { return source.AnyProgram }

// Carries implements [source.Carrier].
func (a archive) Carries() []string { return []string{string(a)} }

// Identify implements [source.Source].
func (a archive) Identify(w io.Writer) error {
	_, err := fmt.Fprintln(w, a, localfs.Stamp(string(a)))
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

// Plan implements [source.Source].
func (a archive) Plan(p *source.Plan) error {
	if !p.Host.IsLikeThisMachine() {
		return hint.Errorf(fmt.Errorf("the environment was built for %v, but the site runs %v", platform.Local(), p.Host),
			"use a lock file, which works on both: --packages uv.lock (see zorilla help packages)")
	}

	const tree = install.Tree
	p.Add(string(a), "environment.tar.gz")
	p.AddSteps(
		install.Step{Argv: []string{"tar", "-xzf", "environment.tar.gz", "-C", tree}},
		install.Step{Argv: []string{"sh", "-c", condaUnpack, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}},
		conda.PythonHookStep(tree))
	conda.NewPreparer(p).Activate(tree)
	return nil
}
