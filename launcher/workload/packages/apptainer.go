package packages

import (
	"fmt"
	"io"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// An apptainerSource supplies the conda package apptainer to a host that has no Apptainer.
type apptainerSource struct{}

// findApptainer returns the fallback for a command that starts containers with Apptainer or Singularity, and nil
// for any other command.
func (o *FallbackOptions) findApptainer() (source, *wire.Needs) {
	needs := &wire.Needs{Lenient: true}
	for _, call := range o.Calls {
		program, _ := call.Apptainer()
		if !command.IsApptainer(program) { // a path names the host's own installation
			continue
		}
		if !slices.Contains(needs.Apptainer, program) {
			needs.Apptainer = append(needs.Apptainer, program)
		}
		needs.Lenient = needs.Lenient && call.Conditional
	}
	if needs.Apptainer == nil {
		return nil, nil
	}
	needs.Lenient = needs.Lenient || o.calls(func(name string) bool { return environmentChanger.MatchString(name) && !command.IsApptainer(name) })
	return apptainerSource{}, needs
}

func (apptainerSource) label() string      { return "Apptainer" }
func (apptainerSource) programs() Programs { return NoPrograms }

// identify implements [source].
func (apptainerSource) identify(w io.Writer) error {
	_, err := io.WriteString(w, apptainerScript)
	return err
}

// apptainerScript is installed under both names of Apptainer, in a directory beside the conda environment. The
// environment is not activated, because its other programs would hide those of the host.
const apptainerScript = `#!/bin/sh
bin=${0%/*}/../env/bin
# Apptainer's files must not remain in the home directory. The pilot empties TMPDIR after each worker and task.
state=${TMPDIR:-${0%/*}/../../cache}/apptainer
export APPTAINER_CACHEDIR="${APPTAINER_CACHEDIR:-${SINGULARITY_CACHEDIR:-$state}}"
export APPTAINER_CONFIGDIR="${APPTAINER_CONFIGDIR:-${SINGULARITY_CONFIGDIR:-$state}}"
# Without FUSE, Apptainer must extract a SIF file.
[ -w /dev/fuse ] || export APPTAINER_UNSQUASH=1
PATH=$bin:$PATH exec "$bin/${0##*/}" "$@"
`

// prepare implements [source].
func (apptainerSource) prepare(w *preparation) error {
	if !slices.Equal(w.lacks, []string{wire.LacksApptainer}) {
		return fmt.Errorf("the job has no items %.64q", w.lacks)
	}
	list, err := w.solveConda(condaRequest{Specs: []string{"apptainer"}})
	if err != nil {
		return err
	}
	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	const script = `mkdir "$1" && cp apptainer.sh "$1/apptainer" && chmod 755 "$1/apptainer" && ln -s apptainer "$1/singularity"`
	w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-c", script, "sh", install.Tree + "/bin"}})
	w.recipe.Env = []string{"PATH={PATH}:" + install.Tree + "/bin"} // last, so that the host's own programs take precedence
	w.set.Note = "a host has no Apptainer, so it gets the conda package apptainer " + versionIn(list, "apptainer")
	return w.write("apptainer.sh", []byte(apptainerScript))
}
