package node

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// The names under which a host reports that it lacks Node.js.
const (
	lacksNode     = "Node.js"                     // the command cannot run with the host's programs
	lacksSameNode = "Node.js of the same version" // the host has another major version
	lacksNPM      = "npm"
)

// A runtimeSource is the source for a command that needs Node.js, but no packages.
type runtimeSource struct {
	version  string // such as "20.20.2"; empty if it is unknown
	optional bool   // the command names no JavaScript program, so it may not need Node.js
}

// findRuntime returns the Node.js that the command would use on this machine.
func findRuntime(o *source.Query) runtimeSource {
	return runtimeSource{version: nodeVersion(o), optional: !source.JavaScript.IsUsedBy(o.Calls)}
}

func (r runtimeSource) Label() string { return "Node.js " + r.major() }

func (r runtimeSource) Programs() source.Programs { return source.LanguagePrograms }

func (r runtimeSource) major() string {
	major, _, _ := strings.Cut(r.version, ".")
	return major
}

// nodeVersion returns the version of Node.js on this machine, such as "20.20.2". It returns "" if there is
// none, or if another layer provides Node.js.
func nodeVersion(o *source.Query) string {
	path, err := exec.LookPath("node")
	if err != nil || slices.ContainsFunc(o.With, func(spec string) bool { return conda.NameOf(spec) == "nodejs" }) {
		return ""
	}
	if o.HasCondaProject() && envdir.IsPrefix(envdir.Entries(filepath.Dir(filepath.Dir(path)))) {
		return ""
	}
	out, err := o.Tools.Query(context.Background(), o.Dir, path, "--version")
	if err != nil {
		return ""
	}
	return strings.TrimPrefix(out, "v")
}

// Identify implements [source.Source].
func (r runtimeSource) Identify(w io.Writer) error {
	fmt.Fprintf(w, "node %s %v\n", r.version, r.optional)
	return nil
}

// Plan implements [source.Source].
func (r runtimeSource) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	_, err := r.add(w)
	return err
}

// add extends the recipe to check the host's Node.js. A host that lacks it, or has another major version, gets
// the conda package nodejs. The result has the variables with which later steps find node and npm.
func (r runtimeSource) add(w *conda.Preparer) (env []string, err error) {
	// Without these, "npm run" writes logs to the home directory and searches the registry for updates.
	w.Recipe.Env = append(w.Recipe.Env, "npm_config_cache="+install.Cache+"/npm", "npm_config_update_notifier=false")
	isMissing := slices.Contains(w.Lacks, lacksNode)
	isOther := slices.Contains(w.Lacks, lacksSameNode)
	needsPackage := isMissing || isOther || slices.Contains(w.Lacks, lacksNPM)
	if !needsPackage {
		w.AddSteps(r.checks()...)
		return nil, nil
	}

	list, err := r.solve(w)
	if w.Ctx.Err() != nil {
		return nil, context.Cause(w.Ctx) // the set must not be cached without Node.js
	}

	const advice = "to choose another version, add --with nodejs=VERSION; or " + source.SetupHint
	if err != nil && isMissing && !r.optional {
		return nil, hint.Errorf(fmt.Errorf("a host lacks Node.js or npm, and downloading them failed: %w", err), advice)
	}
	if err != nil && isOther && !r.optional {
		err = fmt.Errorf("a host has another version than your Node.js %s, and downloading that failed: %w", r.major(), err)
		return nil, hint.Errorf(hint.Errorf(err, advice), "if the command needs no packages, add --packages none to use the host's version")
	}
	if err != nil {
		text := fmt.Sprintf("a host lacks Node.js %s or npm, and downloading them failed, so it runs the command with its own programs: %s", r.major(), format.OneLine(err))
		w.Warn(hint.Add(text, advice))
		return nil, nil
	}

	const prefix = install.Tree + "/node"
	env = []string{"PATH=" + prefix + "/bin:{PATH}"}
	w.Recipe.Env = append(w.Recipe.Env, env...)
	return env, w.Install(list, prefix)
}

// checks returns the steps that fail on a host without a suitable Node.js.
func (r runtimeSource) checks() []install.Step {
	if r.version == "" {
		return nil
	}

	const isSame = `case $(node --version) in "v$0".*) ;; *) exit 1 ;; esac`
	return []install.Step{
		{Argv: []string{"node", "--version"}, Lacks: lacksNode},
		{Argv: []string{"sh", "-c", isSame, r.major()}, Lacks: lacksSameNode},
		{Argv: []string{"sh", "-c", "command -v npm"}, Lacks: lacksNPM},
	}
}

// solve returns the conda packages for the same version of Node.js, or else for the same major version.
func (r runtimeSource) solve(w *conda.Preparer) ([]conda.Package, error) {
	if r.version == "" {
		return w.SolveTool(conda.Request{Specs: []string{"nodejs"}})
	}
	list, err := w.SolveTool(conda.Request{Specs: []string{"nodejs=" + r.version}})
	if err == nil {
		return list, nil
	}
	list, err = w.SolveTool(conda.Request{Specs: []string{"nodejs=" + r.major()}})
	if i := slices.IndexFunc(list, func(p conda.Package) bool { return p.Name == "nodejs" }); i >= 0 {
		w.Warn(fmt.Sprintf("hosts without Node.js %s get version %s, because no conda package has version %s", r.major(), list[i].Version, r.version))
	}
	return list, err
}
