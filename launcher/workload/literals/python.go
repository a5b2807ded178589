package literals

import (
	"path/filepath"
	"slices"
	"strings"
)

// addImports adds the modules of the project that Python code imports. The code has no strings or comments.
func (s *search) addImports(code, source string) {
	for rest := strings.ReplaceAll(code, ";", "\n"); rest != ""; {
		var statement string
		statement, rest, _ = strings.Cut(rest, "\n")
		statement = strings.TrimSpace(statement)

		if modules, ok := strings.CutPrefix(statement, "import "); ok {
			for _, module := range importedNames(modules) {
				s.addModule(module, s.importDirs(source), source, imported)
			}
			continue
		}

		statement, isFrom := strings.CutPrefix(statement, "from ")
		module, names, hasImport := strings.Cut(statement, " import ")
		if !isFrom || !hasImport {
			continue
		}
		if strings.Contains(names, "(") && !strings.Contains(names, ")") {
			more, after, _ := strings.Cut(rest, ")")
			names += " " + more
			rest = after
		}
		s.addImportFrom(strings.TrimSpace(module), importedNames(names), source)
	}
}

// importedNames returns the names in a list such as "(a, b as c)".
func importedNames(list string) (names []string) {
	for item := range strings.SplitSeq(list, ",") {
		if words := strings.Fields(strings.Trim(item, "() \t\n")); len(words) > 0 {
			names = append(names, words[0])
		}
	}
	return names
}

// addImportFrom adds the modules of the statement "from module import names".
func (s *search) addImportFrom(module string, names []string, source string) {
	dirs := s.importDirs(source)
	absolute := strings.TrimLeft(module, ".")
	if levels := len(module) - len(absolute); levels > 0 {
		dirs = []string{filepath.Join(source, strings.Repeat("../", levels))}
	}

	for _, name := range names { // each may be a module too
		s.addModule(strings.TrimPrefix(absolute+"."+name, "."), dirs, source, imported)
	}
}

// importDirs returns the directories in which a script probably finds the modules of the project. The source is "" for
// the command itself.
func (s *search) importDirs(source string) []string {
	dirs := []string{s.Calls[0].Dirs[0], s.Root, filepath.Join(s.Root, "src")}
	if source != "" {
		dirs = append(dirs, filepath.Dir(source))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// addModule adds a module with a dotted name, and the packages that contain it, from each of the directories.
// See [search.addSource] for loader and role.
func (s *search) addModule(module string, dirs []string, loader string, role role) {
	for _, dir := range dirs {
		for name := range strings.SplitSeq(module, ".") {
			dir = filepath.Join(dir, name)
			s.addSourceInProject(dir+".py", loader, role)
			if !s.modeOf(dir).IsDir() {
				break
			}
			s.addSourceInProject(filepath.Join(dir, "__init__.py"), loader, imported)
		}
	}
}
