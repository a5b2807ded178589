package packages

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// addMembers adds the package.json of each workspace member to the set, and returns the members'
// directories.
func (s *nodeSource) addMembers(w *preparation, lock *nodeLock) (members []string, err error) {
	for _, at := range slices.Sorted(maps.Keys(lock.packages)) {
		if at == "" || strings.Contains(at, "node_modules/") {
			continue
		}
		if !filepath.IsLocal(at) {
			return nil, hint.Errorf(fmt.Errorf("the package in %s is outside the project", at), "run npm pack in that directory, and install the resulting file instead")
		}
		manifest, err := readSmall(filepath.Join(filepath.Dir(s.path), at, "package.json"))
		if err == nil {
			err = w.write(at+"/package.json", manifest)
		}
		if err != nil {
			return nil, err
		}
		members = append(members, at)
	}
	return members, nil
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
