package executor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A sentLanguage is a language whose interpreter or packages were installed for the job.
type sentLanguage struct {
	searchpath.Language
	layer *layer // the last layer that has the language; empty if only the job's files have it
}

// sentLanguages returns the languages for which the site's search paths must not be used. It returns none if the
// worker's variables come from the user's terminal or from an image, and thus not from the site.
func sentLanguages(w workerSettings, l *launch) (list []sentLanguage) {
	if l.x.Environment.fromTerminal || l.plan.Root.IsImage() {
		return nil
	}
	for _, language := range searchpath.Languages() {
		var last *layer
		for i := range w.layers {
			if language.IsIn(w.layers[i].packages) {
				last = &w.layers[i]
			}
		}
		if last == nil && language.Ecosystem == inventory.Java && hasOwnClasses(w, l) {
			last = new(layer)
		}
		if last != nil {
			list = append(list, sentLanguage{language, last})
		}
	}
	return list
}

// needsJava reports whether the launcher has found that the program starts Java.
func needsJava(p *wire.Program) bool {
	return slices.ContainsFunc(p.Packages, func(layer wire.Layer) bool { return layer.Needs != nil && layer.Needs.Java > 0 })
}

// hasOwnClasses reports whether the site has a class path, and the job brings its own code for Java. That code needs
// no layer, and any program may start it.
func hasOwnClasses(w workerSettings, l *launch) (found bool) {
	const name = "CLASSPATH"
	if valueOf(l.x.Environment.env, name) == "" {
		return false
	}
	if needsJava(w.program) || len(userDirs(w, l, name)) > 0 {
		return true
	}

	fs.WalkDir(disk.FS{Dir: w.dir.Root()}, ".", func(path string, _ fs.DirEntry, _ error) error { //nolint:errcheck // the function returns no error
		found = found || strings.HasSuffix(path, ".class") || strings.HasSuffix(path, ".jar")
		return nil
	})
	return found
}

// withoutSitePaths returns the login environment without the settings by which the site could shadow the job's
// packages. The settings of the setup lines remain, except for search paths, which [setSearchPaths] adds again.
func withoutSitePaths(w workerSettings, l *launch, login []string) []string {
	for _, language := range sentLanguages(w, l) {
		var changes []string
		for _, name := range slices.Concat(language.Options, language.Overrides) {
			changes = append(changes, name+"=")
		}
		if language.CondaVersion(language.layer.packages) != "" {
			changes = append(changes, language.NoUserFiles...)
		}
		changes = slices.DeleteFunc(changes, func(kv string) bool {
			name, _, _ := strings.Cut(kv, "=")
			return valueOf(l.x.Environment.fromSetup, name) != ""
		})

		for _, name := range language.Paths {
			changes = append(changes, name+"=")
		}
		login = install.Environ(login, changes)
	}
	return withoutShadowingLibraries(l.x.Environment, login, w.dir.Path(), w.layers)
}

// withoutShadowingLibraries returns the login environment without those directories of the profile's LD_LIBRARY_PATH
// that have a library of the same name as the worker's directory or the layers. The loader would prefer it to the
// one that a RUNPATH selects. The other directories remain, because the site's own programs need them.
func withoutShadowingLibraries(host *Environment, login []string, workDir string, layers []layer) []string {
	const name = searchpath.LibraryPath
	dirs := searchPathOf(login, name)
	if len(dirs) == 0 || host.fromTerminal {
		return login
	}

	sent := native.LibraryNames(workDir, "")
	for _, l := range layers {
		sent = append(sent, l.libraries...)
	}
	ofProfile := searchPathOf(host.env, name)
	ofSetup := addedDirs(searchPathOf(host.beforeSetup, name), searchPathOf(host.fromSetup, name))

	dirs = slices.DeleteFunc(dirs, func(dir string) bool {
		if !filepath.IsAbs(dir) || !slices.Contains(ofProfile, dir) || slices.Contains(ofSetup, dir) {
			return false
		}
		return slices.ContainsFunc(sent, func(library string) bool { return exists(filepath.Join(dir, library)) })
	})
	return install.Environ(login, []string{name + "=" + joinDistinct(dirs)})
}

// setSearchPaths puts the user's directories at the start of each search path, and those of the setup lines at the
// end. It must be called after the packages are activated.
func setSearchPaths(w workerSettings, l *launch) error {
	host := l.x.Environment
	extend := func(name string, first, last []string) {
		if len(first)+len(last) > 0 {
			dirs := slices.Concat(first, searchPathOf(l.spec.Env, name), last)
			l.spec.Env = mergeEnv(l.spec.Env, []string{name + "=" + joinDistinct(dirs)})
		}
	}
	for _, name := range searchpath.Variables() {
		extend(name, userDirs(w, l, name), nil)
	}

	for _, language := range sentLanguages(w, l) {
		for _, name := range language.Paths {
			ours := searchPathOf(l.spec.Env, name)
			if added := addedDirs(searchPathOf(host.beforeSetup, name), searchPathOf(host.fromSetup, name)); len(added) > 0 {
				if len(ours) == 0 {
					added = slices.Concat(language.Default, added)
				}
				extend(name, nil, append(language.libraries(), added...))
			}

			if language.Last != "" {
				// This includes the directories of the profile, which a script may read again.
				ofSite := slices.DeleteFunc(searchPathOf(host.env, name), func(dir string) bool { return slices.Contains(ours, dir) })
				extend(language.Last, nil, ofSite)
			}
		}

		if language.Ecosystem == inventory.NPM {
			if err := hideNodeUserDirs(l, language.UserDirs); err != nil {
				return err
			}
		}
	}
	return nil
}

// hideNodeUserDirs makes Node.js ignore its per-user package directories, if the host has one.
func hideNodeUserDirs(l *launch, dirs []searchpath.UserFile) error {
	home := valueOf(l.spec.Env, "HOME")
	isPresent := func(d searchpath.UserFile) bool { return exists(filepath.Join(home, d.Base)) }
	if l.plan.Root.IsIsolated() || !slices.ContainsFunc(dirs, isPresent) { // an isolated worker has a new home directory
		return nil
	}

	hook := filepath.Join(l.x.Dir.Path, fmt.Sprintf("node-hook-%d.cjs", l.spec.Slot))
	if err := os.WriteFile(hook, []byte(searchpath.NodeHook), 0o600); err != nil { //nolint:forbidigo // the directory is the pilot's
		return fmt.Errorf("hide the host's packages for Node.js: %w", err)
	}
	options := fmt.Sprintf("--require %q %s", hook, valueOf(l.spec.Env, "NODE_OPTIONS"))
	l.spec.Env = mergeEnv(l.spec.Env, []string{"NODE_OPTIONS=" + options})
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path) //nolint:forbidigo // only for the host's files
	return err == nil
}

// userDirs returns the directories that the user has in the named search path, as the worker sees them.
func userDirs(w workerSettings, l *launch, name string) (dirs []string) {
	root := w.dir.Path()
	if s := w.submitted(); s != nil {
		root = s.Root
	}
	hasUserFiles := l.x.Environment.fromTerminal && !l.plan.Root.IsImage()
	for _, entry := range w.program.SearchPaths {
		if entry.Variable != name || (entry.Local && !hasUserFiles) {
			continue
		}
		dirs = append(dirs, strings.ReplaceAll(entry.Dir, wire.DirMark, root))
	}
	return dirs
}

// libraries returns the installed package directories of the language that must precede the site's.
func (s *sentLanguage) libraries() (dirs []string) {
	root, err := disk.OpenRoot(s.layer.dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	for _, pattern := range s.Libraries {
		for _, prefix := range []string{"*/", "*/*/"} { // an environment is the layer's tree, or a directory in it
			found, _ := fs.Glob(disk.FS{Dir: root}, prefix+pattern) // the pattern is valid
			for _, dir := range found {
				dirs = append(dirs, filepath.Join(s.layer.dir, dir))
			}
		}
	}
	return dirs
}

// searchPathOf returns the entries of the named search path in env.
func searchPathOf(env []string, name string) []string { return filepath.SplitList(valueOf(env, name)) }

// addedDirs returns the entries that the search path after has more often than before.
func addedDirs(before, after []string) []string {
	added := slices.Clone(after)
	for _, dir := range before {
		if i := slices.Index(added, dir); i >= 0 {
			added = slices.Delete(added, i, i+1)
		}
	}
	return added
}

// joinDistinct returns the search path with the first occurrence of each directory.
func joinDistinct(dirs []string) string {
	var distinct []string
	for _, dir := range dirs {
		if !slices.Contains(distinct, dir) {
			distinct = append(distinct, dir)
		}
	}
	return strings.Join(distinct, string(os.PathListSeparator))
}
