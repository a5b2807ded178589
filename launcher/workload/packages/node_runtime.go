package packages

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// The names under which a host reports that it lacks Node.js.
const (
	lacksNode     = "Node.js"                     // the command cannot run with the host's programs
	lacksSameNode = "Node.js of the same version" // the host has another major version, or no npm
)

// A nodeRuntime is the source for a command that needs Node.js, but no packages.
type nodeRuntime struct {
	version  string // such as "20.20.2"; empty means any
	optional bool   // the command names no JavaScript program, so it may not need Node.js
}

// nodeRuntime returns the Node.js that the command would use on this machine.
func (o *Options) nodeRuntime() nodeRuntime {
	return nodeRuntime{version: o.nodeVersion(), optional: !inJavaScript.isUsedBy(o.Calls)}
}

func (r nodeRuntime) label() string      { return "Node.js " + r.major() }
func (r nodeRuntime) programs() Programs { return LanguagePrograms }

func (r nodeRuntime) major() string {
	major, _, _ := strings.Cut(r.version, ".")
	return major
}

// nodeVersion returns the version of Node.js on this machine, such as "20.20.2". It returns "" if there is
// none, or if another layer provides Node.js.
func (o *Options) nodeVersion() string {
	path, err := exec.LookPath("node")
	if err != nil || slices.ContainsFunc(o.With, func(spec string) bool { return conda.NameOf(spec) == "nodejs" }) {
		return ""
	}
	if o.project != nil && o.project.programs() == AnyProgram && envdir.IsPrefix(envdir.Entries(filepath.Dir(filepath.Dir(path)))) {
		return ""
	}
	out, err := queryProgram(context.Background(), o.queryDir(o.Dir), path, "--version") // version managers choose by directory
	if err != nil {
		return ""
	}
	return strings.TrimPrefix(out, "v")
}

// identify implements [source].
func (r nodeRuntime) identify(w io.Writer) error {
	fmt.Fprintf(w, "node %s %v\n", r.version, r.optional)
	return nil
}

// prepare implements [source].
func (r nodeRuntime) prepare(w *preparation) error {
	_, err := r.add(w, false)
	return err
}

// add extends the recipe to check the host's Node.js. A host that lacks it, or has another major version, gets
// the conda package nodejs. The result has the variables with which later steps find node and npm.
func (r nodeRuntime) add(w *preparation, needsNPM bool) (env []string, err error) {
	// Without these, "npm run" writes logs to the home directory and searches the registry for updates.
	w.recipe.Env = append(w.recipe.Env, "npm_config_cache="+install.Cache+"/npm", "npm_config_update_notifier=false")
	isMissing := slices.Contains(w.lacks, lacksNode)
	if !isMissing && !slices.Contains(w.lacks, lacksSameNode) {
		w.recipe.Steps = append(w.recipe.Steps, r.checks(needsNPM)...)
		return nil, nil
	}
	list, err := r.solve(w)
	if w.ctx.Err() != nil {
		return nil, context.Cause(w.ctx) // the set must not be cached without Node.js
	}
	const advice = "to choose another version, add --with nodejs=VERSION; or " + setupHint
	if err != nil && isMissing && (needsNPM || !r.optional) {
		return nil, hint.Errorf(fmt.Errorf("a host lacks Node.js or npm, and downloading them failed: %w", err), advice)
	}
	if err != nil {
		text := fmt.Sprintf("a host lacks Node.js %s or npm, and downloading them failed, so it runs the command with its own programs: %s", r.major(), format.OneLine(err))
		w.warn(hint.Add(text, advice))
		return nil, nil
	}
	const prefix = install.Tree + "/node"
	env = []string{"PATH=" + prefix + "/bin:{PATH}"}
	w.recipe.Env = append(w.recipe.Env, env...)
	return env, w.addConda(list, prefix)
}

// checks returns the steps that fail on a host without a suitable Node.js.
func (r nodeRuntime) checks(needsNPM bool) (steps []install.Step) {
	if needsNPM {
		steps = append(steps, install.Step{Argv: []string{"sh", "-c", "node --version && command -v npm"}, Lacks: lacksNode})
	}
	if r.version == "" {
		return steps
	}
	const isSame = `case $(node --version) in "v$0".*) command -v npm ;; *) exit 1 ;; esac`
	return append(steps,
		install.Step{Argv: []string{"node", "--version"}, Lacks: lacksNode},
		install.Step{Argv: []string{"sh", "-c", isSame, r.major()}, Lacks: lacksSameNode})
}

// solve returns the conda packages for the same version of Node.js, or else for the same major version.
func (r nodeRuntime) solve(w *preparation) ([]condaPackage, error) {
	if r.version == "" {
		return w.solveConda(condaRequest{Specs: []string{"nodejs"}})
	}
	list, err := w.solveConda(condaRequest{Specs: []string{"nodejs=" + r.version}})
	if err == nil {
		return list, nil
	}
	list, err = w.solveConda(condaRequest{Specs: []string{"nodejs=" + r.major()}})
	if i := slices.IndexFunc(list, func(p condaPackage) bool { return p.Name == "nodejs" }); i >= 0 {
		w.warn(fmt.Sprintf("hosts without Node.js %s get version %s, because no conda package has version %s", r.major(), list[i].Version, r.version))
	}
	return list, err
}
