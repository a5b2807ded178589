// Package node implements the sources for Node.js, and for the packages that are installed in node_modules.
package node

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Find returns the source for the node_modules that the command may use, or nil if there are none.
func Find(o *source.Query) source.Source {
	starts := nodeDirs(o)
	lock := ""
	for _, dir := range starts {
		lock = cmp.Or(lock, o.NearestTo(dir, "package-lock.json"))
	}

	modules := findModules(o, o.Root, starts, lock)
	reinstalls := slices.ContainsFunc(o.Calls, installsNodePackages)
	switch {
	case len(modules.dirs) > 0 && reinstalls:
		return reinstalledSource{modules}
	case len(modules.dirs) > 0:
		return modules
	}

	lock = cmp.Or(lock, o.Nearest("yarn.lock", "pnpm-lock.yaml", "bun.lock"))
	if lock != "" && source.JavaScript.IsUsedBy(o.Calls) && !reinstalls {
		text := fmt.Sprintf("workers do not get the packages of %s, because the project has no node_modules", filepath.Base(lock))
		o.Warn(hint.Add(text, "run "+installCommand(filepath.Base(lock))))
	}
	return nil
}

// FindRuntime returns the source for only the Node.js of this machine. It returns nil if there is none, or if the
// command does not name it. A script may be for another runtime, such as Deno.
func FindRuntime(o *source.Query) source.Source {
	if !slices.ContainsFunc(source.StartedPrograms(o.Calls), source.JavaScript.HasProgram) {
		return nil
	}
	if r := findRuntime(o); r.version != "" {
		return r
	}
	return nil
}

// installCommand returns the command that creates node_modules from the lock file with the given name.
func installCommand(lock string) string {
	switch lock {
	case "yarn.lock":
		return usershell.Current().WithEnv("YARN_NODE_LINKER", "node-modules", "yarn install")
	case "pnpm-lock.yaml":
		return "pnpm install"
	case "bun.lock":
		return "bun install"
	}
	return "npm ci"
}

// nodeDirs returns the directories of the project from which the command may start Node.js or load a script.
func nodeDirs(o *source.Query) (dirs []string) {
	for _, call := range o.Calls {
		dir := call.Dirs[0]
		words := call.Words
		for i, word := range words {
			switch {
			case source.JavaScript.HasWord(word):
				dirs = append(dirs, filepath.Dir(localfs.Absolute(dir, word)))
			case i > 0 && words[i-1] == "--prefix":
				dirs = append(dirs, localfs.Absolute(dir, word))
			}
		}
	}
	return slices.DeleteFunc(append(dirs, o.Dir), func(dir string) bool { return !disk.IsInside(o.Root, dir) })
}

// A reinstalledSource holds packages that the command installs itself. Workers on this machine start without
// them, because "npm ci" would empty the user's node_modules through a link.
type reinstalledSource struct{ source.Source }

// Installed implements [source.Installed].
func (reinstalledSource) Installed() (*source.Installation, error) {
	return new(source.Installation), nil
}

// installsNodePackages reports whether a simple command changes node_modules.
func installsNodePackages(call command.Call) bool {
	words := call.Words
	if !slices.Contains([]string{"npm", "yarn", "pnpm", "bun"}, filepath.Base(words[0])) {
		return false
	}
	isPlainYarn := len(words) == 1 && filepath.Base(words[0]) == "yarn"
	return isPlainYarn || (len(words) > 1 && slices.Contains([]string{"ci", "i", "install", "add", "update", "prune", "rebuild"}, words[1]))
}
