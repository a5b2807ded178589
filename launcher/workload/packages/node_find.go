package packages

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
)

// nodeLayers returns the layers for a command that may run JavaScript. They are separate from the project's
// other packages, because a command may run both Python and Node.js.
func (o *Options) nodeLayers() (List, error) {
	if o.Choice != "" || !o.Calls.NeedPackages() {
		return nil, nil
	}
	if s := o.nodeProject(); s != nil {
		if slices.ContainsFunc(o.Calls, installsNodePackages) {
			s = reinstalledSource{s}
		}
		return o.layersOf(s)
	}
	if !slices.ContainsFunc(startedPrograms(o.Calls), inJavaScript.hasProgram) {
		return nil, nil // the script may be for another runtime, such as Deno
	}
	runtime := o.nodeRuntime()
	return o.layersBySite(func(site Site) string { return fmt.Sprint(site.Local) }, func(site Site) (*Layer, error) {
		if site.Local || runtime.version == "" {
			return nil, nil
		}
		return o.newLayer(runtime)
	})
}

// nodeProject returns the source of the command's JavaScript packages, or nil if there is none. Installed
// packages take precedence over package-lock.json.
func (o *Options) nodeProject() source {
	starts := o.nodeDirs()
	var lock *nodeSource
	for _, dir := range starts {
		if path := o.nearestTo(dir, "package-lock.json"); path != "" && lock == nil {
			lock = &nodeSource{o, path}
		}
	}
	isUsed := inJavaScript.isUsedBy(o.Calls)
	modules := findModules(o, o.Root, starts, lock)
	switch {
	case len(modules.dirs) > 0:
		return modules
	case lock != nil && (isUsed || o.mayNeedInstallation()):
		return lock
	}
	if path := o.nearest("yarn.lock", "pnpm-lock.yaml", "bun.lock"); path != "" && isUsed && !slices.ContainsFunc(o.Calls, installsNodePackages) {
		text := fmt.Sprintf("workers do not get the packages of %s, because the project has no node_modules", filepath.Base(path))
		o.Warn(hint.Add(text, "run "+nodeInstallers[filepath.Base(path)]))
	}
	return nil
}

// nodeInstallers has the command that creates node_modules from each lock file that is not npm's.
var nodeInstallers = map[string]string{
	"yarn.lock":      "YARN_NODE_LINKER=node-modules yarn install",
	"pnpm-lock.yaml": "pnpm install",
	"bun.lock":       "bun install",
}

// nodeDirs returns the directories of the project from which the command may start Node.js or load a script.
func (o *Options) nodeDirs() (dirs []string) {
	for _, call := range o.Calls {
		dir, words := call.Dirs[0], call.Words
		for i, word := range words {
			switch {
			case inJavaScript.hasWord(word):
				dirs = append(dirs, filepath.Dir(absolute(dir, word)))
			case i > 0 && words[i-1] == "--prefix":
				dirs = append(dirs, absolute(dir, word))
			}
		}
	}
	return slices.DeleteFunc(append(dirs, o.Dir), func(dir string) bool { return !isInside(o.Root, dir) })
}

// A reinstalledSource holds packages that the command installs itself. Workers on this machine start without
// them, because "npm ci" would empty the user's node_modules through a link.
type reinstalledSource struct{ source }

// installed implements [installedSource].
func (reinstalledSource) installed() (*installation, error) { return new(installation), nil }

// installsNodePackages reports whether a simple command changes node_modules.
func installsNodePackages(call command.Call) bool {
	words := call.Words
	if !slices.Contains([]string{"npm", "yarn", "pnpm", "bun"}, filepath.Base(words[0])) {
		return false
	}
	isPlainYarn := len(words) == 1 && filepath.Base(words[0]) == "yarn"
	return isPlainYarn || len(words) > 1 && slices.Contains([]string{"ci", "i", "install", "add", "update", "prune", "rebuild"}, words[1])
}
