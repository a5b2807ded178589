package images

import (
	"fmt"
	"io"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// Apptainer supplies the conda package apptainer to a host that has no Apptainer.
type Apptainer struct{}

// FindApptainer returns the fallback for a command that starts containers with Apptainer or Singularity, and nil
// for any other command.
func FindApptainer(o *source.FallbackOptions) (source.Source, *wire.Needs) {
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
	needs.Lenient = needs.Lenient || o.MayRun(func(name string) bool {
		return source.EnvironmentChanger.MatchString(name) && !command.IsApptainer(name)
	})
	return Apptainer{}, needs
}

func (Apptainer) Label() string { return "Apptainer" }

func (Apptainer) Programs() source.Programs { return source.NoPrograms }

// Identify implements [source.Source].
func (Apptainer) Identify(w io.Writer) error {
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

// Plan implements [source.Source].
func (Apptainer) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if !slices.Equal(w.Lacks, []string{wire.LacksApptainer}) {
		return fmt.Errorf("the job has no items %.64q", w.Lacks)
	}
	list, err := w.Solve(conda.Request{Specs: []string{"apptainer"}})
	if err != nil {
		return err
	}
	if err := w.Install(list, conda.Prefix); err != nil {
		return err
	}
	const script = `mkdir "$1" && cp apptainer.sh "$1/apptainer" && chmod 755 "$1/apptainer" && ln -s apptainer "$1/singularity"`
	w.AddSteps(install.Step{Argv: []string{"sh", "-c", script, "sh", install.Tree + "/bin"}})
	w.Recipe.Env = []string{"PATH={PATH}:" + install.Tree + "/bin"} // last, so that the host's own programs take precedence
	w.Set.Note = "a host has no Apptainer, so it gets the conda package apptainer " + conda.VersionIn(list, "apptainer")
	return w.Write("apptainer.sh", []byte(apptainerScript))
}

// Condition implements [source.Fallback].
func (Apptainer) Condition() string {
	return "if a host lacks Apptainer, send the conda package apptainer"
}
