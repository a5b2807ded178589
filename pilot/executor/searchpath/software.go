package searchpath

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SoftwareVariables returns the names of the variables that locate programs and libraries. A sandbox shows the
// directories that the user has in them.
func SoftwareVariables() []string {
	return append([]string{"PATH", LibraryPath, "JAVA_HOME", "CONDA_PREFIX", "VIRTUAL_ENV", "PYTHONHOME"}, Variables()...)
}

// SoftwareDirs returns the absolute directories in those variables of env.
func SoftwareDirs(env []string) (dirs []wire.SearchDir) {
	names := SoftwareVariables()
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		if !slices.Contains(names, name) {
			continue
		}
		for _, dir := range filepath.SplitList(value) {
			if filepath.IsAbs(dir) {
				dirs = append(dirs, wire.SearchDir{Variable: name, Dir: dir})
			}
		}
	}
	return dirs
}
