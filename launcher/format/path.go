package format

import (
	"path/filepath"
	"strings"
)

// IsAbs reports whether a path is absolute on this machine or at a site. The two differ on Windows.
func IsAbs(name string) bool { return strings.HasPrefix(name, "/") || filepath.IsAbs(name) }

// IsSitePath reports whether a path is absolute at a site, but not on this machine. That is possible only on Windows.
func IsSitePath(name string) bool { return strings.HasPrefix(name, "/") && !filepath.IsAbs(name) }

// SplitPaths splits a search path. On Windows, it also accepts the colons of a search path for Linux.
func SplitPaths(list string) (paths []string) {
	for _, entry := range filepath.SplitList(list) {
		if filepath.VolumeName(entry) != "" {
			paths = append(paths, entry)
		} else {
			paths = append(paths, strings.Split(entry, ":")...)
		}
	}
	return paths
}

// PathIn returns the path of a file that the user has named in directory dir. An empty dir is the
// current directory. The result is not cleaned, because a final slash or dot has a meaning and ".."
// may follow a symbolic link.
func PathIn(dir, name string) string {
	if dir == "" || name == "" || IsAbs(name) {
		return name
	}
	return dir + string(filepath.Separator) + name
}

// CutSite reports whether text has the form SITE:/PATH, and splits it. A URL does not have that form. On Windows, neither
// has a path with a drive letter.
func CutSite(text string) (site, path string, ok bool) {
	site, rest, found := strings.Cut(text, ":/")
	if !found || site == "" || strings.ContainsAny(site, "/:") || strings.HasPrefix(rest, "/") || filepath.VolumeName(text) != "" {
		return "", "", false
	}
	return site, "/" + rest, true
}
