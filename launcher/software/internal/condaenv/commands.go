package condaenv

import (
	_ "embed"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// condaFunctions defines the shell functions that stand in for conda, mamba and micromamba on a host.
//
//go:embed conda.sh
var condaFunctions string

// names returns the names by which the command selects the environment. A directory counts by its last element,
// because its path on a host differs.
func (s *Source) names() (names []string) {
	for _, c := range s.calls {
		switch {
		case c.Name != "":
			names = append(names, c.Name)
		case c.Prefix != "":
			names = append(names, filepath.Base(c.Prefix))
		default:
			names = append(names, filepath.Base(s.prefix), "@active")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// localCalls returns the variables and links with which the user's own tools find the environment in a worker
// on this machine.
func (s *Source) localCalls() (env []string, links []wire.Link) {
	const separator = string(os.PathListSeparator)
	for _, c := range s.calls {
		program := s.o.programOf(c)
		if program != "" {
			env = append(env, "PATH={PATH}"+separator+filepath.Dir(program))
		}
		// A shell command line gets the function that a terminal has.
		functions := filepath.Join(program, "..", "..", "etc", "profile.d", "conda.sh")
		if c.Activate && localfs.IsFile(functions) && s.o.Getenv("BASH_ENV") == "" {
			env = append(env, "BASH_ENV="+functions)
		}
		path, inProject := disk.RelInside(s.o.Root, s.prefix)
		if c.Prefix != "" && inProject {
			links = append(links, wire.Link{Path: filepath.ToSlash(path), Target: s.prefix})
		}
	}

	for _, name := range []string{"CONDA_EXE", "CONDA_ENVS_PATH", "CONDA_ENVS_DIRS", "MAMBA_EXE", "MAMBA_ROOT_PREFIX"} {
		if value := s.o.Getenv(name); value != "" && len(s.calls) > 0 {
			env = append(env, name+"="+value)
		}
	}
	return env, links
}

// sourcesConda reports whether the command may source a script of a conda installation, which a host may lack.
// Hosts then replace the shell's source command by a function until the environment is activated. That would
// change the arguments and variables of other sourced scripts, so the result is false if one comes first.
func (f *Finder) sourcesConda() (found bool) {
	for _, call := range f.Calls {
		words := call.Words
		if len(words) > 1 && command.IsSource(words[0]) {
			switch name := filepath.Base(words[1]); {
			case words[1] == "", slices.Contains([]string{"conda.sh", "mamba.sh", "micromamba.sh", "activate"}, name):
				found = true
			case !strings.HasSuffix(name, "bashrc") && !strings.HasSuffix(name, "profile"):
				return false
			}
		}
		if c, ok := command.ParseConda(words); ok && c.Activate {
			break
		}
	}
	return found
}

// writeCondaFunctions adds condaFunctions to the set as conda.sh.
func writeCondaFunctions(w *conda.Preparer) error {
	return w.Write("conda.sh", []byte(strings.Replace(condaFunctions, "@FUNCTIONS@", shellquote.Word(loginenv.Functions), 1)))
}

// installCondaCommands is the script that creates the directory $1 with conda.sh and the programs that use it.
const installCondaCommands = `set -e
mkdir -p "$1/bin"
cp conda.sh "$1"
cd "$1/bin"
for tool in conda mamba micromamba; do
	printf '#!/usr/bin/env bash\n. "$ZORILLA_CONDA/conda.sh"\nzorilla_program %s "$@"\n' $tool >$tool
	chmod +x $tool
done
printf '. "$ZORILLA_CONDA/conda.sh"\nconda activate "$@"\n' >activate`

// addCondaCommands makes "conda run" and "conda activate" work for the environment on a host without conda.
func (s *Source) addCondaCommands(w *conda.Preparer) error {
	if len(s.calls) == 0 {
		return nil
	}
	const dir = install.Tree + "/commands"
	w.AddSteps(install.Step{Argv: []string{"sh", "-c", installCondaCommands, "sh", dir}})
	w.Recipe.Env = append(w.Recipe.Env, "PATH="+dir+"/bin:{PATH}", "ZORILLA_CONDA="+dir, "BASH_ENV="+dir+"/conda.sh")
	w.Recipe.Env = append(w.Recipe.Env, fmt.Sprintf("%s%X=%s", mpi.PackageDirVariable, w.Name[:4], install.Tree))
	for _, name := range s.names() {
		w.Recipe.Env = append(w.Recipe.Env, "ZORILLA_CONDA_ENVS="+name+"="+conda.Prefix+":{ZORILLA_CONDA_ENVS}")
	}
	if s.o.sourcesConda() {
		w.Recipe.Env = append(w.Recipe.Env, "ZORILLA_CONDA_SOURCE=1")
	}
	return writeCondaFunctions(w)
}

// An activatedSource is an environment that a script activates with "conda activate". Scripts are often written
// for a cluster that has its own environment of that name. A host therefore gets the packages only after it has
// reported that it lacks the environment.
type activatedSource struct{ env *Source }

func (s *activatedSource) Label() string { return s.env.Label() + " (for hosts that lack it)" }

func (s *activatedSource) Programs() source.Programs { return source.AnyProgram }

// Installed implements [source.Installed].
func (s *activatedSource) Installed() (*source.Installation, error) {
	in, err := s.env.Installed()
	if err != nil {
		return nil, err
	}
	in.Dirs = nil // a host with its own environment installs nothing, which is not a difference to report
	return in, nil
}

// Identify implements [source.Source].
func (s *activatedSource) Identify(w io.Writer) error {
	fmt.Fprintln(w, s.probe())
	return s.env.Identify(w)
}

// probe returns a bash script that succeeds if the host's own conda can activate the environment. It first
// repeats the commands by which the user's script finds conda.
func (s *activatedSource) probe() string {
	word := func(text string) string {
		if rest, ok := strings.CutPrefix(text, "~/"); ok {
			return "~/" + shellquote.Word(rest)
		}
		return shellquote.Word(text)
	}
	lines := []string{". ./conda.sh", "eval " + shellquote.Word(loginenv.Functions)}
	for _, call := range s.env.o.Calls {
		words := call.Words
		if c, ok := command.ParseConda(words); ok && slices.Contains(s.env.calls, c) {
			if c.Root != "" {
				lines = append(lines, ". "+word(c.Root+"/etc/profile.d/conda.sh"))
			}
			lines = append(lines, "zorilla_site_activation "+c.Tool+" "+word(c.Name+c.Prefix))
			break
		}
		sourcesConda := len(words) == 2 && command.IsSource(words[0]) && filepath.Base(words[1]) == "conda.sh"
		if isModuleCall(words) || sourcesConda {
			var quoted []string
			for _, text := range words {
				quoted = append(quoted, word(text))
			}
			lines = append(lines, strings.Join(quoted, " "))
		}
	}
	return strings.Join(lines, "\n")
}

// Plan implements [source.Source].
func (s *activatedSource) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if len(w.Lacks) > 0 {
		if err := s.env.Plan(w.Plan); err != nil {
			return hint.Errorf(err, "if the site has its own environment, add --packages none")
		}
		return nil
	}
	w.AddSteps(install.Step{Argv: []string{"bash", "-c", s.probe()}, Lacks: s.Lacks()})
	return writeCondaFunctions(w)
}

// Lacks implements [source.Probing].
func (s *activatedSource) Lacks() string { return "such conda environment" }

// IsUsers implements [source.UserChosen].
func (s *activatedSource) IsUsers() bool { return s.env.IsUsers() }

// Variables implements [source.Setter].
func (s *activatedSource) Variables() []string { return s.env.Variables() }
