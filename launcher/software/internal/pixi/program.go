package pixi

import (
	_ "embed"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A program is the pixi with which workers run tasks and activate environments. Variables make it use the
// environments that are linked into the worker's copy of the workspace, and never the network.
type program struct{ *usedWorkspace }

//go:embed worker.sh
var pixiWrapper string

// homeFiles has the files of the directory that workers use as PIXI_HOME. The keys are slash-separated paths.
var homeFiles = map[string]string{
	"bin/pixi":    pixiWrapper,
	"config.toml": "detached-environments = false\n", // overrides the settings of the host's user
	// Each environment that was not sent is a link to this directory, so that its activation fails.
	unsentEnvironment + "/etc/conda/activate.d/fail.sh": failActivation,
}

const unsentEnvironment = "unsent"

// failActivation is the activation script of an environment that a worker does not have. Without it, pixi
// would run the host's programs.
const failActivation = `echo "zorilla: the pixi environment $PIXI_ENVIRONMENT_NAME was not sent to this site;" \
	"name it in the command, as in pixi run -e $PIXI_ENVIRONMENT_NAME" >&2
exit 1
`

func (prog program) Label() string { return "pixi" }

func (prog program) Programs() source.Programs { return source.AnyProgram }

// Hook returns the value of [wire.Layer.Hook]. Activation needs the worker's copy of the workspace.
func (prog program) Hook() []string {
	if prog.activated == "" {
		return nil
	}
	return []string{"pixi", "run", "--manifest-path", prog.inWorker(filepath.Base(prog.manifest)), "--environment", prog.activated, "--executable", "env", "-0"}
}

// activation returns the variables and links for the real pixi at the path program, and for the files of
// homeFiles in the directory home.
func (prog program) activation(program, home string) (env []string, links []wire.Link) {
	env = []string{
		"PATH=" + home + "/bin:{PATH}", "ZORILLA_PIXI=" + program, "PIXI_HOME=" + home,
		"PIXI_FROZEN=true", "PIXI_NO_INSTALL=true", "PIXI_LOCKED=",
		// Workers on this machine inherit these variables, which refer to the original workspace.
		"PIXI_IN_SHELL=", "PIXI_PROJECT_MANIFEST=", "PIXI_PROJECT_ROOT=",
	}
	for _, name := range prog.Environments() {
		if !slices.Contains(prog.needed, name) {
			links = append(links, wire.Link{Path: prog.prefixInWorker(name), Target: path.Join(home, unsentEnvironment)})
		}
	}
	return env, links
}

// Installed implements [source.Installed].
func (prog program) Installed() (*source.Installation, error) {
	if !prog.tool.Recent() || !prog.o.HasLocalSite() {
		return nil, nil
	}
	home, err := prog.o.StoreScripts("pixi", homeFiles)
	if err != nil {
		return nil, err
	}
	env, links := prog.activation(prog.tool.Path, home)
	return &source.Installation{Env: env, Links: links}, nil
}

// version returns the version of the user's pixi, or "" if it is unknown.
func (prog program) version() string {
	if prog.tool == nil {
		return ""
	}
	return prog.tool.Version
}

// Identify implements [source.Source].
func (prog program) Identify(w io.Writer) error {
	env, links := prog.activation("", "")
	fmt.Fprintf(w, "%q %q %q %q", prog.version(), homeFiles, env, links)
	return nil
}

// Plan implements [source.Source].
func (prog program) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	list, err := prog.solve(w)
	if err != nil {
		return hint.Errorf(fmt.Errorf("workers need pixi to run tasks and to activate environments: %w", err), "to use a pixi that the site has, add --packages none")
	}

	const prefix, home = install.Tree + "/pixi", install.Tree + "/home"
	if err := w.Install(list, prefix); err != nil {
		return err
	}

	for name, text := range homeFiles {
		if err := w.Write("home/"+name, []byte(text)); err != nil {
			return err
		}
	}
	w.AddSteps(install.Step{Argv: []string{"sh", "-c", `chmod +x home/bin/pixi && cp -R home "$0"`, home}})

	env, links := prog.activation(prefix+"/bin/pixi", home)
	w.Recipe.Env = append(env, "PIXI_CACHE_DIR="+install.Cache)
	for _, link := range links {
		w.Link(link.Path, link.Target)
	}
	return nil
}

// solve returns the conda packages of the user's version of pixi, or else of the newest version.
func (prog program) solve(w *conda.Preparer) ([]conda.Package, error) {
	request := func(spec string) conda.Request {
		return conda.Request{Specs: []string{spec}, Channels: []string{"conda-forge"}}
	}
	if prog.tool.Recent() {
		if list, err := w.SolveTool(request("pixi==" + prog.version())); err == nil {
			return list, nil
		}
	}
	list, err := w.SolveTool(request("pixi>=" + MinVersion))
	for _, p := range list {
		if p.Name == "pixi" && prog.version() != "" {
			w.Warn(hint.Add(fmt.Sprintf("workers use pixi %s, but this machine has %s", p.Version, prog.version()), "run pixi self-update --version "+p.Version))
		}
	}
	return list, err
}
