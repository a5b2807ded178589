package packages

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// members returns the directories of the workspace members.
func (l *nodeLock) members() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.packages)), func(at string) bool {
		return at == "" || strings.Contains(at, "node_modules/")
	})
}

// workspaceLinks returns the symbolic links for the packages of a workspace, which is at the path below in
// a worker's directory. The link for a workspace member points to the worker's own copy. All other links
// point to the packages installed on the host.
func (l *nodeLock) workspaceLinks(below string) map[string]string {
	links := make(map[string]string)
	for at, entry := range l.packages {
		dir, name, ok := strings.Cut(at, "node_modules/")
		if !ok || strings.Contains(name, "node_modules/") {
			continue
		}
		for _, name := range []string{at, dir + "node_modules/.bin"} {
			links[path.Join(below, name)] = install.Tree + "/" + name
		}
		if p, _ := entry.(map[string]any); p["link"] == true {
			links[path.Join(below, at)] = strings.Repeat("../", strings.Count(at, "/")) + fmt.Sprint(p["resolved"])
		}
	}
	return links
}
