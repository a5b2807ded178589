package executor

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// A sentLanguage is a language whose interpreter or packages were installed for the job.
type sentLanguage struct {
	searchpath.Language
	layer *layer // the last layer that has the language
}

// sentLanguages returns the languages for which the site's search paths must not be used. It returns none if the
// worker's variables come from the user's terminal or from an image, and thus not from the site.
func sentLanguages(l *launch) (list []sentLanguage) {
	if l.x.Environment.fromTerminal || l.imageKind() != "" {
		return nil
	}
	for _, language := range searchpath.Languages() {
		for i := range slices.Backward(l.layers) {
			if language.IsIn(l.layers[i].packages) {
				list = append(list, sentLanguage{language, &l.layers[i]})
				break
			}
		}
	}
	return list
}

// withoutSitePaths returns the login environment without the settings by which the site could shadow the job's
// packages. The settings of the setup lines remain, except for search paths, which [setSearchPaths] adds again.
func withoutSitePaths(l *launch, login []string) []string {
	for _, language := range sentLanguages(l) {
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
	return login
}

// setSearchPaths puts the user's directories at the start of each search path, and those of the setup lines at the
// end. It must be called after the packages are activated.
func setSearchPaths(l *launch) {
	host := l.x.Environment
	extend := func(name string, first, last []string) {
		if len(first)+len(last) > 0 {
			dirs := slices.Concat(first, searchPathOf(l.spec.Env, name), last)
			l.spec.Env = mergeEnv(l.spec.Env, []string{name + "=" + joinDistinct(dirs)})
		}
	}
	for _, name := range searchpath.Variables() {
		extend(name, userDirs(l, name), nil)
	}

	for _, language := range sentLanguages(l) {
		for _, name := range language.Paths {
			ours := searchPathOf(l.spec.Env, name)
			if added := addedDirs(searchPathOf(host.beforeSetup, name), searchPathOf(host.fromSetup, name)); len(added) > 0 {
				extend(name, nil, append(language.libraries(), added...))
			}
			if language.Last != "" {
				// This includes the directories of the profile, which a script may read again.
				ofSite := slices.DeleteFunc(searchPathOf(host.env, name), func(dir string) bool { return slices.Contains(ours, dir) })
				extend(language.Last, nil, ofSite)
			}
		}
	}
}

// userDirs returns the directories that the user has in the named search path, as the worker sees them.
func userDirs(l *launch, name string) (dirs []string) {
	root := l.dir.Path()
	if s := l.submitted(); s != nil {
		root = s.Root
	}
	hasUserFiles := l.x.Environment.fromTerminal && l.imageKind() == ""
	for _, entry := range l.program.SearchPaths {
		if entry.Variable != name || entry.Local && !hasUserFiles {
			continue
		}
		if !strings.Contains(entry.Dir, wire.DirMark) {
			l.exposeSoftware([]string{name + "=" + entry.Dir})
		}
		dirs = append(dirs, strings.ReplaceAll(entry.Dir, wire.DirMark, root))
	}
	return dirs
}

// libraries returns the installed package directories of the language that must precede the site's.
func (s *sentLanguage) libraries() (dirs []string) {
	for _, pattern := range s.Libraries {
		for _, prefix := range []string{"*/", "*/*/"} { // an environment is the layer's tree, or a directory in it
			found, _ := fs.Glob(os.DirFS(s.layer.dir), prefix+pattern) // the pattern is valid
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
